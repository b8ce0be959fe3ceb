# SPDX-License-Identifier: Apache-2.0
#
# Three daemons on one host. Programs in this network connect to evensong:4803. See docs/containers.md.
name: evensong

x-daemon: &daemon
  image: evensong:local
  pull_policy: never
  restart: unless-stopped
  environment:
    EVENSONG_CLUSTER: ${COMPOSE_PROJECT_NAME} # daemons with different cluster names ignore each other
    EVENSONG_PEER: evensong
    EVENSONG_DATA_VOTERS: a,b,c
    EVENSONG_CLUSTER_KEY_FILE: /run/secrets/cluster.key
    # Programs in other containers need a password for replicated data, and none for groups.
    EVENSONG_ALLOWED_AUTH: NULL,PWORD
    EVENSONG_ACCESS_PWORD: /run/secrets/passwords
    # With this line, etcd's clients in this network connect to evensong:2379, without credentials.
    #EVENSONG_ETCD_LISTEN: ":2379"
  networks:
    default:
      aliases: [evensong] # one name for all daemons
  secrets: [cluster.key, passwords]
  read_only: true
  tmpfs: ["/run/evensong:uid=4803,gid=4803", "/tmp:mode=1777"]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  healthcheck:
    # Applications wait for this check, so it must not fail for a problem that leaves the daemon usable.
    test: [CMD, evensong, status, --check-commits]
    interval: 10s

services:
  a:
    <<: *daemon
    hostname: a
    volumes: ["state-a:/var/lib/evensong"]
  b:
    <<: *daemon
    hostname: b
    volumes: ["state-b:/var/lib/evensong"]
  c:
    <<: *daemon
    hostname: c
    volumes: ["state-c:/var/lib/evensong"]

volumes:
  state-a:
  state-b:
  state-c:

secrets:
  cluster.key:
    file: cluster.key # Compose keeps the owner and the mode of this file
  passwords:
    file: passwords
