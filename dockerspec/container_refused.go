package dockerspec

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"
)

const (
	useCapabilities = "add the capabilities that the program needs with --cap-add"
	useNetwork      = "put both containers into one network with --network, where they find each other by name"
	useName         = "reach the container by its name"
	leaveItOut      = "leave it out"
	whyNoAddress    = "the cluster chooses the addresses and routes of a task"
)

// unsupportedFields is a group of fields that are refused for one reason, unless they are empty.
type unsupportedFields struct {
	// fields holds entries of the form "Field" or "Field --flag", with commas between them.
	fields    string
	why, hint string
}

var unsupportedConfig = []unsupportedFields{
	{"Domainname --domainname", "a task has no NIS domain", "give the whole name with --hostname"},
	{"OnBuild,Shell", "the field has a meaning only while an image is built", leaveItOut},
	{"ArgsEscaped", whyWindows, leaveItOut},
}

const whyWindows = "the setting is for Windows containers, and tasks run only on Linux"

var unsupportedHost = []unsupportedFields{
	{"Privileged --privileged", "a privileged container could take over its node, so Warden runs none", useCapabilities},
	{"PidMode --pid", "a task never sees the processes of its node or of another container", "to look into a container, use `docker exec`"},
	{"Devices --device,DeviceCgroupRules --device-cgroup-rule,DeviceRequests --gpus", "a task gets no devices of its node", "run a program that needs a device outside the cluster"},
	{"IpcMode --ipc,UTSMode --uts,UsernsMode --userns,CgroupnsMode --cgroupns,Cgroup", "a task cannot choose its namespaces, or share them with its node or another container", leaveItOut},
	{"VolumesFrom --volumes-from", "a container cannot take over the mounts of another", "give both the same named volume with --volume, and one node with -e affinity:container==NAME"},
	{"Links --link", "there are no links between containers", useNetwork},
	{"Runtime --runtime", "each node chooses how it runs tasks", leaveItOut},
	{"CgroupParent --cgroup-parent", "each node chooses the control groups of its tasks", leaveItOut},
	{"Annotations --annotation", "nodes pass no annotations to a runtime", "use --label"},
	{"StorageOpt --storage-opt", "the file system of a task has no options", leaveItOut},
	{"Umask --umask", "a task cannot be given a umask", "set the umask in the command"},
	{"OomKillDisable --oom-kill-disable", WhyNoOOMScore, "protect containers from each other with --memory"},
	{"CPUShares --cpu-shares,CpusetCpus --cpuset-cpus,CpusetMems --cpuset-mems,CPURealtimePeriod --cpu-rt-period,CPURealtimeRuntime --cpu-rt-runtime",
		"a task can only have an upper limit of CPU time", "use --cpus"},
	{"BlkioWeight --blkio-weight,BlkioWeightDevice --blkio-weight-device,BlkioDeviceReadBps --device-read-bps,BlkioDeviceWriteBps --device-write-bps," +
		"BlkioDeviceReadIOps --device-read-iops,BlkioDeviceWriteIOps --device-write-iops", "tasks have no limits for disks", leaveItOut},
	{"CPUCount --cpu-count,CPUPercent --cpu-percent,IOMaximumIOps --io-maxiops,IOMaximumBandwidth --io-maxbandwidth", whyWindows, leaveItOut},
}

var unsupportedEndpoint = []unsupportedFields{
	{"IPAMConfig --ip,IPAddress,IPPrefixLen,GlobalIPv6Address,GlobalIPv6PrefixLen,Gateway,IPv6Gateway,MacAddress --mac-address,EndpointID,NetworkID,GwPriority",
		whyNoAddress, useName},
	{"Links --link", "there are no links between containers", useNetwork},
	{"DNSNames", "the cluster chooses these names", "use --network-alias"},
}

// refuseUnsupported refuses each field of the tables above that asks for something.
func (p *containerParser) refuseUnsupported(networking *network.NetworkingConfig) {
	host := *p.host
	// Every task has these settings.
	if host.IpcMode.IsPrivate() {
		host.IpcMode = ""
	}
	if host.CgroupnsMode.IsPrivate() {
		host.CgroupnsMode = ""
	}
	if host.Umask != nil { // The mask 0 asks for something, too.
		host.Umask = new(uint32(1))
	}
	p.refuseFields("", reflect.ValueOf(*p.config), unsupportedConfig)
	p.refuseFields("HostConfig.", reflect.ValueOf(host), unsupportedHost)
	if networking == nil {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(networking.EndpointsConfig)) {
		if e := networking.EndpointsConfig[name]; e != nil {
			p.refuseFields(keyed("EndpointsConfig", name)+".", reflect.ValueOf(*e), unsupportedEndpoint)
		}
	}
}

func (p *containerParser) refuseFields(prefix string, object reflect.Value, groups []unsupportedFields) {
	for _, g := range groups {
		for entry := range strings.SplitSeq(g.fields, ",") {
			switch field, flag, _ := strings.Cut(entry, " "); {
			case isEmpty(object.FieldByName(field)):
			case flag == "":
				p.refuse(prefix+field, g.why, g.hint)
			default:
				p.refuse(flag+" ("+prefix+field+")", g.why, g.hint)
			}
		}
	}
}

// isEmpty reports whether a value holds only zero values and empty lists.
func isEmpty(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Slice, reflect.Map:
		return v.Len() == 0
	case reflect.Pointer:
		return v.IsNil() || isEmpty(v.Elem())
	case reflect.Struct:
		for _, field := range v.Fields() {
			if !isEmpty(field) {
				return false
			}
		}
		return true
	}
	return v.IsZero()
}
