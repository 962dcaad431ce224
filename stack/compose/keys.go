package compose

import (
	"math"
	"sync"

	"warden/internal/typed"
)

// form is the type of value that a key takes.
type form uint8

const (
	anyForm form = iota // not checked
	textForm
	settingForm // a text that may be absent, such as the value of a variable or a label
	boolForm
	intForm
	ratioForm
	cpusForm
	durationForm
	periodForm // a duration that is not negative
	bytesForm
	publishedForm // a port, or a range FIRST-LAST from which the cluster chooses one
	modeForm
	pathForm // of a file that Load reads
	listForm
	mapForm
)

// shape says what a key takes, how two files' values merge, and whether the key has an effect.
type shape struct {
	form     form
	min, max int64    // of an integer
	words    []string // the texts that are allowed, or nil for all
	keys     keys     // of a mapping with fixed keys
	each     *shape   // the items of a list, or the values of a mapping with free keys
	needs    string   // the key that a mapping must have
	named    bool     // the free keys are names of objects
	isName   bool     // a text is a name or a word, and never data

	doubt func(text string) *typed.Doubt // of a size

	// long turns the other spellings of a value into the one that form describes. It returns nil
	// after an error. For an item of a list, it may return a list of several items.
	long func(c *checker, n *node) *node
	// after completes a checked value.
	after func(c *checker, n *node) *node
	// merge replaces the usual rule of merge.go.
	merge func(l *loader, s *shape, base, over *node) *node

	composeOnly bool // the docker command refuses the key
	zeroCounts  bool // for the docker command, too, a zero overrides an earlier file's value
	verdict     *verdict
}

type keys map[string]*shape

// verdict describes a key that does not become a field of Docker's spec.
type verdict struct {
	refused    bool     // an error instead of a warning
	dockerOnly bool     // the key has its effect in files with the specification's meaning
	harmless   []string // values that ask for what Warden does anyway
	text, hint string
}

func plain(f form) *shape           { return &shape{form: f} }
func between(min, max int64) *shape { return &shape{form: intForm, min: min, max: max} }
func oneOf(words ...string) *shape  { return &shape{form: textForm, words: words} }
func listOf(each *shape) *shape     { return &shape{form: listForm, each: each} }
func mapOf(each *shape) *shape      { return &shape{form: mapForm, each: each} }
func namesOf(each *shape) *shape    { return &shape{form: mapForm, each: each, named: true} }
func object(k keys) *shape          { return &shape{form: mapForm, keys: k} }

// The following methods return a changed copy.

func (s shape) spelled(long func(*checker, *node) *node) *shape { s.long = long; return &s }
func (s shape) then(after func(*checker, *node) *node) *shape   { s.after = after; return &s }
func (s shape) needing(key string) *shape                       { s.needs = key; return &s }
func (s shape) trimmed() *shape                                 { s.isName = true; return &s }
func (s shape) compose() *shape                                 { s.composeOnly = true; return &s }

func (s shape) merged(merge func(*loader, *shape, *node, *node) *node) *shape {
	s.merge = merge
	return &s
}

// dropped marks a key that the docker command accepts and ignores.
func (s shape) dropped(hint string) *shape {
	s.verdict = &verdict{dockerOnly: true, text: "has no effect, as in docker stack deploy", hint: hint}
	return &s
}

// ignored is a key without effect.
func ignored(why, hint string, harmless ...string) *shape {
	return &shape{verdict: &verdict{text: "has no effect: " + why, hint: hint, harmless: harmless}}
}

// refused is a key that would change what runs or what is protected.
func refused(why, hint string, harmless ...string) *shape {
	return &shape{verdict: &verdict{refused: true, text: "is not supported: " + why, hint: hint, harmless: harmless}}
}

const removeHint = "remove the key"

// The shapes that many keys share.
var (
	aText     = &shape{form: textForm}
	aBool     = &shape{form: boolForm}
	aDuration = &shape{form: durationForm}
	aSize     = &shape{form: bytesForm, doubt: typed.SizeDoubt}
	aMemory   = &shape{form: bytesForm, doubt: typed.MemoryDoubt}
	aName     = &shape{form: textForm, isName: true}
	nameList  = &shape{form: listForm, each: aName}
	aPath     = &shape{form: pathForm}
	aSetting  = &shape{form: settingForm}
	aCount    = &shape{form: intForm, max: math.MaxInt32, zeroCounts: true}
	aNumber   = &shape{form: intForm, min: math.MinInt64, max: math.MaxInt64}
	texts     = &shape{form: listForm, each: aText}
	options   = &shape{form: mapForm, each: aSetting}
)

// pairs is the shape of labels and the like: a mapping, or a list of KEY=VALUE.
func pairs() *shape { return options.spelled(longPairs) }

// fileShape returns the shape of a stack file. It is built on first use, because most commands of
// wardenctl read no stack file.
var fileShape = sync.OnceValue(func() *shape {
	paths := listOf(aPath).spelled(longList)
	include := object(keys{"path": listOf(aText).spelled(longList), "env_file": paths, "project_directory": aPath})
	return object(keys{
		"version":  aText,
		"name":     aName.compose(),
		"include":  listOf(include.needing("path").spelled(longKey("path"))).compose(),
		"services": namesOf(serviceShape()),
		"networks": namesOf(declared(networkKeys())),
		"volumes": namesOf(declared(keys{
			"driver": aName, "driver_opts": options,
			"x-cluster-spec": ignored("Warden has no cluster volumes", removeHint),
		})),
		"secrets": namesOf(declared(keys{
			"file": aPath, "environment": aText.compose(), "driver": aName, "driver_opts": options,
			"template_driver": aName, "x-warden": secretExtensionShape(),
		})),
		"configs": namesOf(declared(keys{
			"file": aPath, "environment": aText.compose(), "content": aText.compose(),
			"template_driver": aName, "x-warden": zonesShape(),
		})),
		"models":   ignored("Warden runs no models", "run the model's server as a service").compose(),
		"jobs":     refused("a job is a service in Warden", "declare a service with deploy.mode: replicated-job, or with x-warden.schedule").compose(),
		"x-warden": object(keys{"zone": aName}),
	})
})

// declared returns the shape of a top-level network, volume, secret or config.
func declared(k keys) *shape {
	k["name"], k["labels"], k["external"] = aName, pairs(), aBool
	return object(k).spelled(longDeclared).then(rememberScope).merged(mergeDeclared)
}

func networkKeys() keys {
	const chosen = "Warden chooses the addresses of a network"
	return keys{
		"driver": aName, "driver_opts": options, "internal": aBool, "attachable": aBool,
		"enable_ipv4": aBool.compose(), "enable_ipv6": aBool.compose(), "x-warden": zonesShape(),
		"ipam": object(keys{
			"driver": aName, "options": options.compose(),
			"config": listOf(object(keys{
				"subnet":        aName,
				"ip_range":      ignored(chosen, removeHint).compose(),
				"gateway":       ignored(chosen, removeHint).compose(),
				"aux_addresses": ignored(chosen, removeHint).compose(),
			})).merged(mergePools),
		}),
	}
}

func serviceShape() *shape {
	command := texts.spelled(longCommand).merged(mergeReplacing)
	oneOrMore := texts.spelled(longList)
	envFile := object(keys{"path": aPath.compose(), "required": aBool, "format": oneOf("raw")})
	envFiles := listOf(envFile.needing("path").spelled(longKey("path"))).spelled(longList)
	k := keys{
		"image": aName, "command": command, "entrypoint": command, "working_dir": aText, "user": aText,
		"hostname": aName, "isolation": aText, "restart": aName, "stop_signal": aName,
		"stop_grace_period": aDuration, "init": aBool, "tty": aBool, "stdin_open": aBool, "read_only": aBool,
		"cap_add": nameList, "cap_drop": nameList, "group_add": texts.compose(),
		"dns": oneOrMore, "dns_search": oneOrMore, "dns_opt": texts.compose(),
		"extra_hosts": texts.spelled(longHosts),
		"environment": pairs().then(inheritEnvironment).merged(mergeEnvironment),
		"env_file":    envFiles, "label_file": envFiles.compose(),
		"labels": pairs(), "sysctls": pairs(),
		"oom_score_adj":   between(-1000, 1000).dropped("protect tasks from each other with deploy.resources"),
		"credential_spec": object(keys{"config": aText, "file": aText, "registry": aText}),
		"logging":         object(keys{"driver": aName, "options": options}).merged(mergeLogging),
		"ulimits":         mapOf(object(keys{"soft": aNumber, "hard": aNumber}).spelled(longUlimit).merged(mergeReplacing)),
		"healthcheck": object(keys{
			"test": texts.spelled(longHealthTest).merged(mergeHealthTest), "disable": aBool, "retries": aCount,
			"interval": aDuration, "timeout": aDuration, "start_period": aDuration, "start_interval": aDuration,
		}),
		"networks": namesOf(attachmentShape()).spelled(longNames),
		"ports":    listOf(portShape()).merged(mergePorts),
		"volumes":  listOf(mountShape()).merged(mergeMounts),
		"tmpfs":    oneOrMore.dropped("write it under volumes, with type: tmpfs and a target").merged(mergeTmpfs),
		"secrets":  referencesShape(), "configs": referencesShape(),
		"deploy": deployShape(), "depends_on": dependsShape(),
		"x-warden": serviceExtensionShape(),

		"extends":  object(keys{"service": aName, "file": aText}).needing("service").spelled(longKey("service")).compose(),
		"profiles": nameList.compose(),
		"scale":    aCount.compose(), "cpus": plain(cpusForm).compose(), "pids_limit": aNumber.compose(),
		"mem_limit": aMemory.compose(), "mem_reservation": aMemory.compose(),
	}
	addIneffective(k)
	addRefused(k)
	return object(k).merged(mergeService)
}

// addIneffective adds the keys of a service that get a warning.
func addIneffective(k keys) {
	const (
		byName = "put both services into one network, where each has its name"
		tuning = "Warden does not tune this for a task"
		limits = "set deploy.resources instead"
	)
	k["build"] = ignored("a stack builds no images", "build and push the image before you deploy")
	k["container_name"] = ignored("tasks are named after their service", "for another DNS name, add an alias under networks")
	k["expose"] = ignored("services of one network reach all ports of each other", removeHint)
	k["links"] = ignored("services find each other through networks", byName)
	k["external_links"] = ignored("services find each other through networks", byName)
	k["domainname"] = ignored("tasks have no domain name", "use hostname or dns_search")
	k["mac_address"] = ignored("Warden chooses the addresses of a task", removeHint)
	k["shm_size"] = ignored("/dev/shm keeps its usual size", "under volumes, mount a tmpfs at /dev/shm and set tmpfs.size")
	for key, s := range (keys{
		"annotations":        ignored("tasks have no annotations", "use labels"),
		"attach":             ignored("deploying shows no logs", removeHint),
		"develop":            ignored("a stack watches no files", removeHint),
		"platform":           ignored("each node runs the image of its own platform", "add a constraint on node.platform.arch"),
		"pull_policy":        ignored("deploying pins the image, and nodes pull what they lack", "use --resolve-image"),
		"pull_refresh_after": ignored("deploying pins the image, and nodes pull what they lack", "use --resolve-image"),
		"cpu_shares":         ignored(tuning, limits),
		"cpu_count":          ignored(tuning, limits),
		"cpu_percent":        ignored(tuning, limits),
		"cpu_period":         ignored(tuning, limits),
		"mem_swappiness":     ignored(tuning, limits),
		"memswap_limit":      ignored(tuning, limits),
		"oom_kill_disable":   ignored(tuning, limits, "false"),
	}) {
		k[key] = s.compose()
	}
}

// noNewPrivileges has the spellings of the only item of security_opt that is allowed.
var noNewPrivileges = []string{"no-new-privileges", "no-new-privileges:true", "no-new-privileges=true"}

// addRefused adds the keys of a service that are errors.
func addRefused(k keys) {
	const (
		own     = "each task has namespaces of its own"
		devices = "tasks get no devices of the node"
		hooks   = "Warden runs no hooks, so the command would not run"
		unbound = "the task would run without this limit"
	)
	k["privileged"] = refused("no task gets all privileges of the node", "list what the program needs under cap_add; the zone must allow it", "false", "no", "off", "n")
	k["security_opt"] = refused("Warden confines every task itself",
		"keep only no-new-privileges; x-warden.confinement and cap_add change what a task may do", noNewPrivileges...)
	k["network_mode"] = refused("the service would join the stack's default network instead",
		"for host or none, declare a network with external: true and that name, and list it under networks", "default")
	k["pid"] = refused(own, "remove the key; to watch the node's processes, mount /proc at another path")
	k["ipc"] = refused(own, removeHint, "private")
	k["userns_mode"] = refused("the node decides on user namespaces", removeHint)
	k["cgroupns_mode"] = refused(own, removeHint, "private")
	k["cgroup_parent"] = refused("Warden chooses the cgroup of a task", "remove the key, and set deploy.resources")
	k["devices"] = refused(devices, removeHint)
	for key, s := range (keys{
		"cgroup":              refused(own, removeHint, "private"),
		"uts":                 refused(own, "remove the key; hostname: \"{{.Node.Hostname}}\" gives a task the name of its node"),
		"device_cgroup_rules": refused(devices, removeHint),
		"gpus":                refused(devices, removeHint),
		"runtime":             refused("the node chooses the runtime", removeHint, "runc"),
		"use_api_socket":      refused("tasks get no credentials for an engine", "mount /var/run/docker.sock in a zone that has the read-only API", "false"),
		"volumes_from":        refused("tasks share no mounts", "list the same named volume in both services"),
		"volume_driver":       refused("each volume names its own driver", "set driver in the top-level volumes"),
		"umask":               refused("the program's files would get other permissions", "set the umask in the entrypoint"),
		"provider":            refused("Warden runs no provider plugins", "give the service an image"),
		"models":              refused("Warden runs no models", "run the model's server as a service"),
		"pre_start":           refused(hooks, "run the command in the entrypoint"),
		"post_start":          refused(hooks, "run the command in the entrypoint"),
		"pre_stop":            refused(hooks, "let the program handle its stop signal"),
		"cpu_quota":           refused(unbound, "set deploy.resources.limits.cpus instead"),
		"cpuset":              refused(unbound, "set deploy.resources.limits.cpus instead"),
		"cpu_rt_period":       refused("tasks get no real-time scheduling", removeHint),
		"cpu_rt_runtime":      refused("tasks get no real-time scheduling", removeHint),
		"blkio_config":        refused(unbound, removeHint),
		"storage_opt":         refused(unbound, removeHint),
	}) {
		k[key] = s.compose()
	}
}

func deployShape() *shape {
	policy := object(keys{
		"parallelism": aCount, "delay": aDuration, "monitor": aDuration, "failure_action": aName,
		"max_failure_ratio": plain(ratioForm), "order": oneOf("start-first", "stop-first"),
	})
	return object(keys{
		"mode": oneOf("", "replicated", "global", "replicated-job", "global-job"), "replicas": aCount,
		"endpoint_mode": aName, "labels": pairs(), "update_config": policy, "rollback_config": policy,
		"restart_policy": object(keys{"condition": aName, "delay": aDuration, "max_attempts": aCount, "window": aDuration}),
		"placement": object(keys{
			"constraints": texts, "preferences": listOf(object(keys{"spread": aText})),
			"max_replicas_per_node": between(0, math.MaxInt32),
		}),
		"resources": object(keys{
			"limits": object(keys{"cpus": plain(cpusForm), "memory": aMemory, "pids": aNumber}),
			"reservations": object(keys{
				"cpus": plain(cpusForm), "memory": aMemory,
				"generic_resources": listOf(object(keys{"discrete_resource_spec": object(keys{"kind": aName, "value": aNumber})})),
				"devices":           refused("tasks get no devices of the node", "to place tasks on such nodes, use generic_resources").compose(),
			}),
		}),
	})
}

func attachmentShape() *shape {
	address := ignored("Warden chooses the addresses of a task", "reach the service by its name")
	single := ignored("a task has one interface for all its networks", removeHint).compose()
	return object(keys{
		"aliases": nameList, "driver_opts": options, "use_service_name_alias": aBool.compose(),
		"ipv4_address": address, "ipv6_address": address, "link_local_ips": address.compose(), "mac_address": address.compose(),
		"interface_name": single, "priority": single, "gw_priority": single,
	}).merged(mergeAttachment)
}

func portShape() *shape {
	return object(keys{
		"target": between(1, 65535), "published": plain(publishedForm), "protocol": aName, "mode": aName,
		"host_ip": refused("the port would be open on all addresses of the nodes, not only on this one",
			"remove the address to accept that; other services reach the port without publishing it", "0.0.0.0", "::").compose(),
		"name":         ignored("ports have no names", removeHint).compose(),
		"app_protocol": ignored("Warden forwards connections without reading them", removeHint).compose(),
		"x-warden":     zonesShape(),
	}).needing("target").spelled(longPort).trimmed()
}

func mountShape() *shape {
	return object(keys{
		"type":   oneOf("volume", "bind", "tmpfs", "npipe", "cluster", "image"),
		"source": aText, "target": aText, "read_only": aBool, "consistency": aText,
		"bind": object(keys{
			"propagation": aText, "recursive": oneOf("enabled", "disabled", "writable", "readonly").dropped(composeHint),
			"create_host_path": ignored("Warden creates no paths on nodes", "create the path on each node", "false"),
			"selinux":          ignored("Warden does not relabel files", "label the path on each node"),
		}),
		"volume": object(keys{"nocopy": aBool, "subpath": aText, "labels": pairs().dropped("set labels in the top-level volumes")}),
		"tmpfs":  object(keys{"size": aSize, "mode": plain(modeForm).dropped(composeHint)}),
		"image":  object(keys{"subpath": aText}).compose(),
	}).needing("type").spelled(longMount).then(resolveBind)
}

func referencesShape() *shape {
	return listOf(object(keys{
		"source": aName, "target": aText, "uid": aName, "gid": aName, "mode": plain(modeForm),
		"x-warden": referenceExtensionShape(),
	}).needing("source").spelled(longKey("source"))).merged(mergeReferences)
}
