# Three members on one machine, to develop against. From the host they are 127.0.0.1:2379, :2381 and
# :2383; from other services m1:2379, m2:2379 and m3:2379. Containerfile makes the image.
name: synod

x-member: &member
  image: localhost/synod:0.9.0
  command:
    - serve
    - --data-dir=/var/lib/synod/data
    - --listen-client-urls=http://0.0.0.0:2379
    - --listen-peer-urls=http://0.0.0.0:2380
    - --initial-cluster=m1=http://m1:2380,m2=http://m2:2380,m3=http://m3:2380
    - --auto-compaction-retention=1h
  pull_policy: never
  restart: on-failure
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  healthcheck:
    # Needs a quorum, and no user.
    test: [CMD, /usr/bin/synod, auth, status]
    interval: 5s

services:
  m1:
    <<: *member
    environment:
      ETCD_NAME: m1
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://m1:2380
      ETCD_ADVERTISE_CLIENT_URLS: http://127.0.0.1:2379
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["m1:/var/lib/synod"]
  m2:
    <<: *member
    environment:
      ETCD_NAME: m2
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://m2:2380
      ETCD_ADVERTISE_CLIENT_URLS: http://127.0.0.1:2381
    ports: ["127.0.0.1:2381:2379"]
    volumes: ["m2:/var/lib/synod"]
  m3:
    <<: *member
    environment:
      ETCD_NAME: m3
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://m3:2380
      ETCD_ADVERTISE_CLIENT_URLS: http://127.0.0.1:2383
    ports: ["127.0.0.1:2383:2379"]
    volumes: ["m3:/var/lib/synod"]

volumes:
  m1:
  m2:
  m3:
