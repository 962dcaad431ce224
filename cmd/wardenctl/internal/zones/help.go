package zones

const lostVolumeHelp = `

# Storage
--lost-volume says what a task does if its volume is gone, for example because the volume's node was removed. With empty, the task
starts with an empty volume. With wait, the task waits until the data is back, or until you run "wardenctl service accept-empty".
"wardenctl status" reports both.`

const offlineHelp = `

--offline-limit is for hosts that may be stolen, or taken off the network by an intruder. A node of the zone that has heard no
manager for this long stops its tasks and wipes their secrets. It takes tasks again when it is back. If all managers are down or
locked for longer than this, the tasks of the zone stop on all its nodes. Choose a longer time than you may need to notice this and
to restore and unlock the managers. By default, there is no limit.`

const taskPolicyHelp = `

# What may run
--confinement, --cap-add, --cap-drop and the flags for images say what may run in the zone. By default, it allows ordinary
confinement with its standard capabilities, and any image. With --confinement strict, tasks have only the capabilities that
--cap-add allows. An image is allowed by its repository (nginx is docker.io/library/nginx), by all repositories below a folder
(registry.example/shop/*) or by its digest (sha256:…). The word host allows programs of the nodes. A tag allows nothing, because
it can be moved to another image.

--setuid allow lets set-uid programs such as sudo gain their privileges inside tasks with ordinary confinement. It never applies to
strict tasks or to programs of the nodes. A change applies to tasks that start afterwards.

# Storage
Tasks can mount paths of their nodes only if the zone allows them. Links on a node never lead a task out of these paths. What would
give a task the rights of its node, Warden's own state folder and socket and the Docker Engine's socket, is not a part of other
paths: it must be allowed by itself.`

const hostNetworkHelp = `# Network
--host-network forbid keeps tasks off the host network, which is the network of their node. All other
tasks cannot connect to programs on the nodes, except at the host ports that the zone opens. A task reaches such a port only on its
own node, and does so even if all its networks are internal. "wardenctl service create --host NAME:host-gateway" gives tasks a name
for their node.`

const readAPIHelp = `

# Secrets and access
--docker-api read-only is for proxies and monitoring. A task that mounts /var/run/docker.sock or /run/docker.sock then gets a
read-only Docker API in that place, on any node. The API shows the services, tasks, nodes and networks of the zone with their
labels, but no environment, commands or configs. A zone that allows the socket's path as a bind mount still gives its tasks the
engine's own socket.`

const ownedHelp = `

# Sharing the cluster
A zone can own prefixes of names and ranges of published ports. Other zones then cannot take these for new services, containers,
aliases, stacks, networks, secrets or configs. The cluster chooses the ports of the zone's services from its ranges first.`

const managersHelp = `

# Production
--deploy-on-managers allow is for clusters of one or three servers, whose managers also run tasks. Without it, a zone cannot have
both deployers and such a manager. With it, a deployer's task that escapes on a manager gets every key of the cluster, and so
every secret that is not in a guarded zone. An admin whose grant ends, or who has logged in with OIDC, cannot allow it.`
