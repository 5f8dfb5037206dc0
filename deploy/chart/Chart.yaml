apiVersion: v2
name: sentinel-on-raft
description: Redis with automatic failover by Sentinel on Raft
type: application
version: 0.7.0
appVersion: "0.7.0"
kubeVersion: ">=1.25.0-0"
