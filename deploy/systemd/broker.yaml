# /etc/shardstream/broker.yaml: the settings of the broker on this machine. Each setting is
# a flag of "shardstream broker --help". An unknown setting is an error.
broker:
  # The addresses of all brokers, the same list on each machine.
  join: [10.0.0.1:7072, 10.0.0.2:7072, 10.0.0.3:7072]
  # The number of brokers that form the cluster at the first start. It has no effect later.
  bootstrap-expect: 3
  # A copy of the folder certs/broker from deploy/setup.sh.
  certs: /etc/shardstream/broker
  # The zone or rack of this machine. The replicas of a shard are spread over zones.
  zone: a
  # Set this only if other machines cannot reach this one at its private address:
  # advertise: 10.0.0.1
