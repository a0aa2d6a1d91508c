# Node 1 of the cluster in compose.yml, where "node1", "node2" and "node3" are names that containers can look up.
# compose.yml also sets MINICLOUD_CLUSTER_SECRET and MINICLOUD_BOOTSTRAP_EXPECT.
node_id: node1
listen_addr: 0.0.0.0:9001         # inside the container; compose.yml publishes it on 127.0.0.1:9001 only
advertise_addr: node1:9001        # HTTP, as the other nodes reach it
raft_addr: node1:9011             # peers
data_dir: /data                   # the volume
bootstrap: true                   # for "docker run" of this node alone; in compose.yml, bootstrap_expect overrides it
join_url: [http://node2:9001, http://node3:9001]
follower_writes: forward          # a client outside can't follow a redirect to "node1:9001"
allow_open_writes: true           # a demo without a token; set AUTH_TOKEN for anything else
