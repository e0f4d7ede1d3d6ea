version: "3.8"
include: [part/compose.yaml]
x-common: &common
  restart: unless-stopped
  cpus: 0.5
services:
  app:
    <<: *common
    x-owner: us
    extends: {file: base.yaml, service: base}
    command: [sh, -c, 'echo "$$0" "$${TEXT}" "%{x}"; exec httpd -f -p 8000', "${DB_PASSWORD}"]
    env_file: [app.env, {path: absent.env, required: false}]
    environment:
      TEXT: '$${NOMAD_JOB_ID} %{a} {{b}} "c"'
      URL: redis://user:hunter2@store:6379
      EMPTY: ${UNSET}
      DB_PASSWORD:
    ports: ["18080:8000", "18080:8000/udp", "18090-18091:9000-9001"]
    links: ["cache:store"]
    depends_on:
      migrate: {condition: service_completed_successfully}
    volumes:
      - shared:/shared:ro
      - ./conf.d:/etc/app/conf.d
      - /scratch
      - {type: tmpfs, target: /fast, tmpfs: {size: 1m}}
    configs: [motd]
    healthcheck:
      test: [CMD, test, "${DB_PASSWORD}", "!=", ""]
      retries: 5
      start_period: 10m
    read_only: true
    cap_drop: [NET_RAW]
    ulimits: {nofile: {soft: 1000, hard: 2000}}
    sysctls: {net.core.somaxconn: 1024}
    extra_hosts: ["machine:host-gateway"]
    labels: {a.b: c}
    shm_size: 8m
    stop_signal: SIGINT
  cache:
    image: localhost/redis:1
    networks: {back: {aliases: [kv.internal]}}
    deploy:
      replicas: 2
      resources: {limits: {memory: 256M, pids: 100}, reservations: {cpus: "0.25", memory: 32M}}
      update_config: {parallelism: 2, order: start-first, failure_action: rollback}
      restart_policy: {delay: 5s}
      placement:
        constraints: [node.platform.os == linux, node.labels.disk-kind != slow]
        preferences: [{spread: node.labels.zone}]
        max_replicas_per_node: 2
  debug:
    image: localhost/busybox:1
    profiles: [debug]
    volumes_from: [app]
networks: {back: {}}
volumes: {shared: {}}
configs:
  motd: {content: "hello $${USER}"}
