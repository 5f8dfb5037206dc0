# Envoy in front of Redis, for clients that know nothing of Sentinel: port 6000 leads to the master. It asks the sentinel on the
# same host. The path of a health check belongs to a cluster, so each server is one, and "primary" takes the one that is healthy.
static_resources:
  listeners:
    - address: { socket_address: { address: 127.0.0.1, port_value: 6000 } }
      filter_chains:
        - filters:
            - name: envoy.filters.network.tcp_proxy
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy
                stat_prefix: redis
                cluster: primary
  clusters:
    - name: primary
      connect_timeout: 1s
      circuit_breakers: { thresholds: [{ max_connections: 10000, max_pending_requests: 10000 }] }
      lb_policy: CLUSTER_PROVIDED
      common_lb_config: { healthy_panic_threshold: { value: 0 } }
      cluster_type:
        name: envoy.clusters.aggregate
        typed_config:
          "@type": type.googleapis.com/envoy.extensions.clusters.aggregate.v3.ClusterConfig
          clusters: [redis-1, redis-2, redis-3]
    - name: redis-1
      connect_timeout: 1s
      circuit_breakers: { thresholds: [{ max_connections: 10000, max_pending_requests: 10000 }] }
      close_connections_on_host_health_failure: true
      common_lb_config: { healthy_panic_threshold: { value: 0 } }
      health_checks:
        - http_health_check: { host: localhost, path: "/primary/mymaster/10.0.0.1:6379" }
          timeout: 0.5s
          interval: 0.2s
          no_traffic_interval: 0.2s
          healthy_threshold: 1
          unhealthy_threshold: 1
      load_assignment:
        cluster_name: redis-1
        endpoints:
          - lb_endpoints:
              - endpoint:
                  address: { socket_address: { address: 10.0.0.1, port_value: 6379 } }
                  health_check_config:
                    address: { socket_address: { address: 127.0.0.1, port_value: 27379 } }
    - name: redis-2
      connect_timeout: 1s
      circuit_breakers: { thresholds: [{ max_connections: 10000, max_pending_requests: 10000 }] }
      close_connections_on_host_health_failure: true
      common_lb_config: { healthy_panic_threshold: { value: 0 } }
      health_checks:
        - http_health_check: { host: localhost, path: "/primary/mymaster/10.0.0.2:6379" }
          timeout: 0.5s
          interval: 0.2s
          no_traffic_interval: 0.2s
          healthy_threshold: 1
          unhealthy_threshold: 1
      load_assignment:
        cluster_name: redis-2
        endpoints:
          - lb_endpoints:
              - endpoint:
                  address: { socket_address: { address: 10.0.0.2, port_value: 6379 } }
                  health_check_config:
                    address: { socket_address: { address: 127.0.0.1, port_value: 27379 } }
    - name: redis-3
      connect_timeout: 1s
      circuit_breakers: { thresholds: [{ max_connections: 10000, max_pending_requests: 10000 }] }
      close_connections_on_host_health_failure: true
      common_lb_config: { healthy_panic_threshold: { value: 0 } }
      health_checks:
        - http_health_check: { host: localhost, path: "/primary/mymaster/10.0.0.3:6379" }
          timeout: 0.5s
          interval: 0.2s
          no_traffic_interval: 0.2s
          healthy_threshold: 1
          unhealthy_threshold: 1
      load_assignment:
        cluster_name: redis-3
        endpoints:
          - lb_endpoints:
              - endpoint:
                  address: { socket_address: { address: 10.0.0.3, port_value: 6379 } }
                  health_check_config:
                    address: { socket_address: { address: 127.0.0.1, port_value: 27379 } }
