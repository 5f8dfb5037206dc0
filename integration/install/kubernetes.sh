# shellcheck shell=bash
# Starts etcd, kube-apiserver, the workload controllers and kubelet.py. $1 of the test is the sentinel-node program.
export HOME=$PWD KUBECONFIG=$PWD/kubeconfig REDIS_PREFIX=$ROOT/target/servers/redis-8

# The images: only their /usr/local/bin.
install -D "$1" images/sentinel-node:0.7.0/sentinel-node
install -D "$ROOT/target/releases/ffc65577" images/sentinel-node:previous/sentinel-node
for image in images/sentinel-node:*; do ln -s sentinel-node "$image/sentinelctl"; done
mkdir images/redis:8.8.0
ln -s "$REDIS_PREFIX"/bin/redis-* images/redis:8.8.0
printf '#!/bin/sh\necho "The entrypoint ran."\nexec "$@"\n' | install /dev/stdin images/redis:8.8.0/docker-entrypoint.sh
echo 0 >dns-cache

etcd --data-dir /run/etcd >etcd.out 2>&1 &
openssl genrsa -out accounts.key 2048
echo 'test,admin,1,system:masters' >tokens
kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir certs --advertise-address 10.9.0.1 --token-auth-file tokens \
    --service-account-{key-file,signing-key-file}=accounts.key --service-account-issuer test >apiserver.out 2>&1 &
kubectl config set-cluster test --server https://127.0.0.1:6443 --insecure-skip-tls-verify
kubectl config set-credentials test --token test
kubectl config set-context test --cluster test --user test
kubectl config use-context test
eventually kubectl get --raw /readyz
eventually kubectl label namespace default pod-security.kubernetes.io/enforce=restricted
kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 \
    --controllers statefulset,deployment,replicaset,job,serviceaccount >controllers.out 2>&1 &
kubectl proxy >proxy.out 2>&1 &
eventually curl -fsS 127.0.0.1:8001/readyz
python3 "$ROOT/integration/install/kubelet.py" >kubelet.log 2>&1 &

in_pod() { python3 "$ROOT/integration/install/kubelet.py" exec "$@"; }

rolled_out() {
    kubectl rollout status --timeout 10m statefulset/db-redis statefulset/db-sentinel deployment/db-proxy >/dev/null
    eventually in_pod db-sentinel-0 sentinelctl topology
    eventually in_pod db-sentinel-0 sentinelctl why
}

# run_job CRONJOB
run_job() {
    local job=$1-$SECONDS
    kubectl create job "$job" --from "cronjob/$1"
    kubectl wait --timeout 3m --for condition=complete "job/$job"
}

# kubectl's own wait can miss a deletion, and then waits for the new pod of the same name.
# After an update, the controller may have deleted a pod already.
delete_pods() {
    kubectl get pods "$@" --ignore-not-found --no-headers -o custom-columns=:.metadata.uid >deleted
    kubectl delete pods --wait=false --ignore-not-found "$@" >/dev/null
    eventually sh -c 'kubectl get pods -o custom-columns=:.metadata.uid >present && ! grep -Ff deleted present'
}
