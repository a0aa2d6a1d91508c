# Node 3 of the cluster in compose.yml, where "node1", "node2" and "node3" are names that containers can look up.
# compose.yml also sets MINICLOUD_CLUSTER_SECRET and MINICLOUD_BOOTSTRAP_EXPECT.
node_id: node3
listen_addr: 0.0.0.0:9001         # inside the container; compose.yml publishes it on 127.0.0.1:9003 only
advertise_addr: node3:9001        # HTTP, as the other nodes reach it
raft_addr: node3:9011             # peers
data_dir: /data                   # the volume
join_url: [http://node1:9001, http://node2:9001]
follower_writes: forward          # a client outside can't follow a redirect to "node1:9001"
allow_open_writes: true           # a demo without a token; set AUTH_TOKEN for anything else
