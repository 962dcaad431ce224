package dockerspec

import (
	"encoding/json"
	"reflect"

	"github.com/moby/moby/api/types/container"

	"warden"
)

// PostedContainer is the body of a create request. It adds the fields that Docker's types have
// dropped, although the served versions of the API have them.
type PostedContainer struct {
	container.CreateRequest
	MacAddress string
	HostConfig *postedHost
}

type postedHost struct {
	container.HostConfig
	KernelMemory, KernelMemoryTCP, DiskQuota int64
	Capabilities                             []string
}

var (
	droppedConfig = []unsupportedFields{{"MacAddress --mac-address", whyNoAddress, useName}}
	droppedHost   = []unsupportedFields{
		{"KernelMemory --kernel-memory,KernelMemoryTCP", "a task has one limit for all its memory", "use --memory"},
		{"DiskQuota", "tasks have no limits for disks", leaveItOut},
		{"Capabilities", "a container cannot replace its whole set of capabilities", "use --cap-add and --cap-drop"},
	}
)

// Request returns the request for ParseContainer, and a refusal for each added field that is set.
func (c *PostedContainer) Request() (*container.CreateRequest, Findings) {
	var p containerParser
	request := c.CreateRequest
	p.refuseFields("", reflect.ValueOf(*c), droppedConfig)
	if c.HostConfig != nil {
		request.HostConfig = &c.HostConfig.HostConfig
		p.refuseFields("HostConfig.", reflect.ValueOf(*c.HostConfig), droppedHost)
	}
	return &request, p.findings
}

// echoPath is the entry of docker_fields that holds an echo as JSON.
const echoPath = "HostConfig"

// An echo holds posted settings that the spec does not keep, because every task has them or because
// the spec has them in another form. Inspect must still return them: tools compare the settings
// that they have posted with those that they read, and replace a container that differs.
type echo struct {
	Isolation       container.Isolation `json:",omitempty"`
	VolumeDriver    string              `json:",omitempty"`
	ContainerIDFile string              `json:",omitempty"`
	SecurityOpt     []string            `json:",omitempty"`
	CPUQuota        int64               `json:",omitempty"`
	CPUPeriod       int64               `json:",omitempty"`
	NetworkDisabled bool                `json:",omitempty"`
}

// echoMax bounds a stored echo, in bytes.
const echoMax = 2 << 10

func (p *containerParser) storeEcho() {
	h := p.host
	text, _ := json.Marshal(echo{Isolation: h.Isolation, VolumeDriver: h.VolumeDriver, ContainerIDFile: h.ContainerIDFile,
		SecurityOpt: h.SecurityOpt, CPUQuota: h.CPUQuota, CPUPeriod: h.CPUPeriod, NetworkDisabled: p.config.NetworkDisabled})
	p.storeIf(string(text) != "{}" && warden.CheckText("", string(text), echoMax) == nil, echoPath, string(text))
}

// showEcho adds the stored echo to a container's settings. Any deployer can write docker_fields, so
// a setting is shown only if ParseContainer accepts it and it agrees with the task's spec.
func (c Container) showEcho(config *container.Config, h *container.HostConfig) {
	var e echo
	if json.Unmarshal([]byte(c.Service.GetSpec().GetDockerFields()[echoPath]), &e) != nil {
		return
	}
	again, found := ParseContainer("", &container.CreateRequest{Config: &container.Config{Image: "any"}, HostConfig: &container.HostConfig{
		Isolation: e.Isolation, VolumeDriver: e.VolumeDriver, SecurityOpt: e.SecurityOpt,
		Resources: container.Resources{CPUQuota: e.CPUQuota, CPUPeriod: e.CPUPeriod},
	}}, ContainerOptions{})
	if found.Err("") != nil {
		return
	}
	h.Isolation, h.VolumeDriver, h.ContainerIDFile = e.Isolation, e.VolumeDriver, e.ContainerIDFile
	config.NetworkDisabled = e.NetworkDisabled && h.NetworkMode.IsNone()
	if len(e.SecurityOpt) > 0 && again.Task.GetContainer().GetNoNewPrivileges() == c.Spec().GetContainer().GetNoNewPrivileges() {
		h.SecurityOpt = e.SecurityOpt
	}
	if again.Task.GetResources().GetLimitNanoCpus() == h.NanoCPUs {
		h.CPUQuota, h.CPUPeriod, h.NanoCPUs = e.CPUQuota, e.CPUPeriod, 0
	}
}

// showEmpty gives h the empty lists and maps that an engine shows, because clients index them
// without a check for null.
func showEmpty(h *container.HostConfig) {
	if h.LogConfig.Config == nil {
		h.LogConfig.Config = map[string]string{}
	}
	for _, list := range []any{&h.DNS, &h.DNSOptions, &h.DNSSearch, &h.Ulimits, &h.Devices, &h.BlkioWeightDevice,
		&h.BlkioDeviceReadBps, &h.BlkioDeviceWriteBps, &h.BlkioDeviceReadIOps, &h.BlkioDeviceWriteIOps} {
		if v := reflect.ValueOf(list).Elem(); v.IsNil() {
			v.Set(reflect.MakeSlice(v.Type(), 0, 0))
		}
	}
}
