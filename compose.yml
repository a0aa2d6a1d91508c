# Three nodes on this machine: docker compose up --build. Dashboards on http://127.0.0.1:9001/dashboard, 9002 and 9003.
# With Prometheus on 9090 and Grafana on 3000: docker compose --profile monitoring up --build.

x-node: &node
  # Each node has its own tag, because Docker can fail when several builds write the same one. They share all layers.
  build: .
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # The same as in the Dockerfile: some engines do not keep it in the image.
  healthcheck:
    test: [CMD, python, -m, minicloud.service.health]
    interval: 5s
    timeout: 3s
    start_period: 10s
    retries: 3
  stop_grace_period: 15s   # a node finishes its requests within 10 s
  environment:
    # The nodes recognise each other by this secret. With AUTH_TOKEN, they derive one in place of this public default.
    MINICLOUD_CLUSTER_SECRET: ${MINICLOUD_CLUSTER_SECRET:-a secret for the demo that everybody knows}
    # A token for writes and administration, if your environment has one. Without it, whoever reaches the port may write.
    AUTH_TOKEN:
    # A node that had a token does not start without one, unless this is true.
    MINICLOUD_ALLOW_TOKEN_REMOVAL:
    # With true, reads need a token, too. Only the variables that are listed here reach the nodes.
    MINICLOUD_AUTH_READS:
    # With /data/audit, each node keeps an audit log in its volume.
    MINICLOUD_AUDIT_DIR:
    MINICLOUD_AUDIT_MAX_BYTES:
    # A cluster is created only when three empty nodes have met. So a node that has lost its volume never creates a second one.
    MINICLOUD_BOOTSTRAP_EXPECT: "3"
    # A running container can get a new IP address when it is reconnected, so listen for peers on all addresses.
    MINICLOUD_RAFT_LISTEN_ADDR: 0.0.0.0:9011

services:
  node1:
    <<: *node
    image: minicloud
    hostname: node1
    command: ["--config", "/configs/docker-node1.yaml"]
    ports: ["127.0.0.1:9001:9001"]
    volumes: ["node1:/data"]

  node2:
    <<: *node
    image: minicloud:node2
    hostname: node2
    command: ["--config", "/configs/docker-node2.yaml"]
    ports: ["127.0.0.1:9002:9001"]
    volumes: ["node2:/data"]
    depends_on: [node1]

  node3:
    <<: *node
    image: minicloud:node3
    hostname: node3
    command: ["--config", "/configs/docker-node3.yaml"]
    ports: ["127.0.0.1:9003:9001"]
    volumes: ["node3:/data"]
    depends_on: [node1]

  prometheus:
    image: docker.io/prom/prometheus:v3.13.3
    profiles: [monitoring]
    restart: unless-stopped
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    command: ["--config.file=/etc/minicloud/prometheus.yml", "--storage.tsdb.path=/prometheus"]
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./configs/monitoring:/etc/minicloud:ro
      - prometheus:/prometheus
    depends_on: [node1, node2, node3]

  grafana:
    image: docker.io/grafana/grafana:13.2.3
    profiles: [monitoring]
    restart: unless-stopped
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    environment:
      # Whoever reaches the port may look; to change something, log in as admin.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_SECURITY_ADMIN_PASSWORD: ${GRAFANA_PASSWORD:-minicloud}
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/minicloud/dashboards/minicloud.json
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./configs/monitoring/grafana/provisioning:/etc/grafana/provisioning:ro
      - ./configs/monitoring/grafana/dashboards:/etc/minicloud/dashboards:ro
      - grafana:/var/lib/grafana
    depends_on: [prometheus]

volumes:
  node1:
  node2:
  node3:
  prometheus:
  grafana:
