# Three machines with their metadata in a sharded MongoDB: two shards of three members each. Any one machine may fail.
# A compose file and a Swarm stack. docs/operate/mongodb.md explains both.

x-environment: &environment
  UNDERCROFT_ACCESS_KEY_ID: ${UNDERCROFT_ACCESS_KEY_ID:?choose an access key id}
  UNDERCROFT_SECRET_ACCESS_KEY: ${UNDERCROFT_SECRET_ACCESS_KEY:?make one with openssl rand -hex 20}
  UNDERCROFT_JOIN_SECRET: ${UNDERCROFT_JOIN_SECRET?make one with openssl rand -hex 32}
  UNDERCROFT_JOIN: grpc://node1:7400,grpc://node2:7400,grpc://node3:7400
  UNDERCROFT_METADATA: mongodb://undercroft:${MONGO_PASSWORD:?make one with openssl rand -hex 20}@router1,router2,router3/undercroft
  UNDERCROFT_NODE_LISTEN: 0.0.0.0:7400
  UNDERCROFT_CONSOLE_LISTEN: 0.0.0.0:9002
  UNDERCROFT_DATA: /data

x-node: &node
  image: ${UNDERCROFT_IMAGE:-undercroft:0.5.0}
  command: [serve]
  init: true
  read_only: true
  cap_drop: [ALL]
  stop_grace_period: 40s
  # Swarm gives a name only to a healthy container, and the nodes need each other's names to become healthy.
  healthcheck: { disable: true }

x-mongo: &mongo
  image: mongo:7.0
  user: mongodb
  cap_drop: [ALL]
  # MongoDB serves for 15 s after the signal, and then writes a checkpoint.
  stop_grace_period: 60s
  environment:
    MONGO_KEY: ${MONGO_KEY:?make one with openssl rand -hex 32}
  entrypoint: [sh, -c, 'umask 077 && echo "$$MONGO_KEY" > /tmp/key && exec "$$@" --keyFile /tmp/key --bind_ip_all --port 27017', sh]

# Swarm keeps each service on the machine that has its volume. Compose ignores the placement.
x-machine1: &machine1
  endpoint_mode: dnsrr
  restart_policy: { condition: any, delay: 3s }
  placement: { constraints: [node.labels.undercroft == 1] }
x-machine2: &machine2
  endpoint_mode: dnsrr
  restart_policy: { condition: any, delay: 3s }
  placement: { constraints: [node.labels.undercroft == 2] }
x-machine3: &machine3
  endpoint_mode: dnsrr
  restart_policy: { condition: any, delay: 3s }
  placement: { constraints: [node.labels.undercroft == 3] }

services:
  node1:
    <<: *node
    deploy: *machine1
    environment:
      <<: *environment
      UNDERCROFT_NODE_URL: grpc://node1:7400
    ports:
      - { target: 9000, published: 9010, mode: host }
      - { target: 8000, published: 8010, mode: host }
      - { target: 9002, published: 9012, mode: host }
    volumes: ["node1:/data"]
  node2:
    <<: *node
    deploy: *machine2
    environment:
      <<: *environment
      UNDERCROFT_NODE_URL: grpc://node2:7400
    ports:
      - { target: 9000, published: 9020, mode: host }
      - { target: 8000, published: 8020, mode: host }
      - { target: 9002, published: 9022, mode: host }
    volumes: ["node2:/data"]
  node3:
    <<: *node
    deploy: *machine3
    environment:
      <<: *environment
      UNDERCROFT_NODE_URL: grpc://node3:7400
    ports:
      - { target: 9000, published: 9030, mode: host }
      - { target: 8000, published: 8030, mode: host }
      - { target: 9002, published: 9032, mode: host }
    volumes: ["node3:/data"]

  config1: { <<: *mongo, deploy: *machine1, command: [mongod, --replSet=config, --configsvr, --dbpath=/data/db, --wiredTigerCacheSizeGB=1], volumes: ["config1:/data/db"] }
  config2: { <<: *mongo, deploy: *machine2, command: [mongod, --replSet=config, --configsvr, --dbpath=/data/db, --wiredTigerCacheSizeGB=1], volumes: ["config2:/data/db"] }
  config3: { <<: *mongo, deploy: *machine3, command: [mongod, --replSet=config, --configsvr, --dbpath=/data/db, --wiredTigerCacheSizeGB=1], volumes: ["config3:/data/db"] }

  a1: { <<: *mongo, deploy: *machine1, command: [mongod, --replSet=a, --shardsvr, --wiredTigerCacheSizeGB=1], volumes: ["a1:/data/db"] }
  a2: { <<: *mongo, deploy: *machine2, command: [mongod, --replSet=a, --shardsvr, --wiredTigerCacheSizeGB=1], volumes: ["a2:/data/db"] }
  a3: { <<: *mongo, deploy: *machine3, command: [mongod, --replSet=a, --shardsvr, --wiredTigerCacheSizeGB=1], volumes: ["a3:/data/db"] }

  b1: { <<: *mongo, deploy: *machine1, command: [mongod, --replSet=b, --shardsvr, --wiredTigerCacheSizeGB=1], volumes: ["b1:/data/db"] }
  b2: { <<: *mongo, deploy: *machine2, command: [mongod, --replSet=b, --shardsvr, --wiredTigerCacheSizeGB=1], volumes: ["b2:/data/db"] }
  b3: { <<: *mongo, deploy: *machine3, command: [mongod, --replSet=b, --shardsvr, --wiredTigerCacheSizeGB=1], volumes: ["b3:/data/db"] }

  router1: { <<: *mongo, deploy: *machine1, command: [mongos, "--configdb=config/config1:27017,config2:27017,config3:27017"] }
  router2: { <<: *mongo, deploy: *machine2, command: [mongos, "--configdb=config/config1:27017,config2:27017,config3:27017"] }
  router3: { <<: *mongo, deploy: *machine3, command: [mongos, "--configdb=config/config1:27017,config2:27017,config3:27017"] }

  # Forms the replica sets, adds the shards and makes the users. It repeats until all of that is done, and then ends.
  setup:
    image: mongo:7.0
    user: mongodb
    deploy:
      restart_policy: { condition: on-failure, delay: 3s }
    environment:
      HOME: /tmp
      MONGO_KEY: ${MONGO_KEY}
      MONGO_PASSWORD: ${MONGO_PASSWORD}
    entrypoint: [mongosh, --nodb, --quiet, --eval]
    command:
      - |
        const shards = ["a", "b"];
        const members = (set) => [1, 2, 3].map((number) => set + number + ":27017");
        const open = (user, hosts, options) => connect("mongodb://" + user + ":" + process.env.MONGO_KEY + "@" + hosts + "/admin?" + options);
        for (const set of ["config", ...shards]) {
          const first = open("__system", members(set)[0], "authSource=local&directConnection=true");
          if (!first.hello().setName) first.runCommand({ replSetInitiate: { _id: set, members: members(set).map((host, _id) => ({ _id, host })) } });
        }
        const config = open("__system", members("config").join(","), "authSource=local&replicaSet=config");
        if (!config.getUser("root")) config.createUser({ user: "root", pwd: process.env.MONGO_KEY, roles: ["root"] });
        const router = open("root", "router1:27017", "authSource=admin");
        for (const set of shards) router.runCommand({ addShard: set + "/" + members(set).join(",") });
        const own = router.getSiblingDB("undercroft");
        if (!own.getUser("undercroft")) {
          own.createUser({ user: "undercroft", pwd: process.env.MONGO_PASSWORD, roles: [] });
        }
        own.grantRolesToUser("undercroft", ["readWrite", { role: "clusterManager", db: "admin" }, { role: "clusterMonitor", db: "admin" }]);

volumes:
  node1:
  node2:
  node3:
  config1:
  config2:
  config3:
  a1:
  a2:
  a3:
  b1:
  b2:
  b3:
