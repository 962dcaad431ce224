# The address of `warden run --docker-listen` on a manager, such as ["10.0.0.5:2376"]. With a second
# manager, the alerts on services keep working if the first manager fails. The rules and the
# dashboard count each service and task once.
- targets: []

# A large cluster divides the page into shards instead:
#
# - {targets: ["10.0.0.5:2376", "10.0.0.6:2376"], labels: {shard: 1/2}}
# - {targets: ["10.0.0.6:2376", "10.0.0.7:2376"], labels: {shard: 2/2}}
