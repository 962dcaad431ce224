package dockerapi

import (
	"encoding/json"
	"slices"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/dockerspec"
)

// taskEncoder writes the JSON of dockerspec.FormatTask several times as fast as encoding/json,
// chiefly by encoding each distinct spec once. The zero value is ready to use.
type taskEncoder struct {
	specs map[string][]encodedSpec // by service ID, at most specsKept each
}

// specsKept covers the specs in a service's history of tasks.
const specsKept = 6

type encodedSpec struct {
	spec     *api.TaskSpec
	json     []byte
	networks [][]byte
}

// append appends a task to b. shown is the result of dockerspec.FormatTaskState for the task.
func (e *taskEncoder) append(b []byte, t *api.Task, shown *swarm.Task) ([]byte, error) {
	spec, err := e.specOf(t)
	if err != nil {
		return b, err
	}
	b = appendText(append(b, `{"ID":`...), shown.ID)
	b = appendVersion(append(b, `,"Version":`...), shown.Version)
	b = appendTime(append(b, `,"CreatedAt":`...), shown.CreatedAt)
	b = appendTime(append(b, `,"UpdatedAt":`...), shown.UpdatedAt)
	b = append(append(b, `,"Labels":{},"Spec":`...), spec.json...)
	b = appendMember(b, `,"ServiceID":`, shown.ServiceID)
	if shown.Slot != 0 {
		b = strconv.AppendInt(append(b, `,"Slot":`...), int64(shown.Slot), 10)
	}
	b = appendMember(b, `,"NodeID":`, shown.NodeID)
	b = appendStatus(append(b, `,"Status":`...), &shown.Status)
	b = appendMember(b, `,"DesiredState":`, string(shown.DesiredState))
	if len(spec.networks) > 0 {
		b = append(b, `,"NetworksAttachments":[`...)
		address := dockerspec.AddressPrefix(t.GetAddress())
		for _, network := range spec.networks {
			b = append(append(b, `{"Network":`...), network...)
			if address.IsValid() {
				b = append(address.AppendTo(append(b, `,"Addresses":["`...)), `"]`...)
			}
			b = append(b, "},"...)
		}
		b[len(b)-1] = ']'
	}
	if shown.JobIteration != nil {
		b = appendVersion(append(b, `,"JobIteration":`...), *shown.JobIteration)
	}
	return append(b, `,"Volumes":null}`...), nil
}

// specOf returns the encoded spec of a task. Equal specs are usually one message, unless the tasks
// have come over a network.
func (e *taskEncoder) specOf(t *api.Task) (encoded encodedSpec, err error) {
	known := e.specs[t.GetServiceId()]
	i := slices.IndexFunc(known, func(k encodedSpec) bool { return k.spec == t.GetSpec() })
	if i < 0 {
		i = slices.IndexFunc(known, func(k encodedSpec) bool { return proto.Equal(k.spec, t.GetSpec()) })
	}
	if i >= 0 {
		known[i].spec = t.GetSpec()
		return known[i], nil
	}
	encoded.spec = t.GetSpec()
	if encoded.json, err = json.Marshal(dockerspec.FormatTaskSpec(t.GetSpec())); err != nil {
		return encoded, err
	}
	for _, attachment := range dockerspec.FormatAttachments(t) {
		network, err := json.Marshal(attachment.Network)
		if err != nil {
			return encoded, err
		}
		encoded.networks = append(encoded.networks, network)
	}
	// Lists are ordered by service, so forgetting costs little, and bounds the memory.
	if e.specs == nil || len(e.specs) > 64 {
		e.specs = map[string][]encodedSpec{}
	}
	e.specs[t.GetServiceId()] = append(known[max(0, len(known)+1-specsKept):], encoded)
	return encoded, nil
}

func appendStatus(b []byte, st *swarm.TaskStatus) []byte {
	b = appendTime(append(b, `{"Timestamp":`...), st.Timestamp)
	b = appendMember(b, `,"State":`, string(st.State))
	b = appendMember(b, `,"Message":`, st.Message)
	b = appendMember(b, `,"Err":`, st.Err)
	if c := st.ContainerStatus; c != nil {
		b = appendText(append(b, `,"ContainerStatus":{"ContainerID":`...), c.ContainerID)
		b = strconv.AppendInt(append(b, `,"PID":`...), int64(c.PID), 10)
		b = append(strconv.AppendInt(append(b, `,"ExitCode":`...), int64(c.ExitCode), 10), '}')
	}
	if len(st.PortStatus.Ports) == 0 {
		return append(b, `,"PortStatus":{}}`...)
	}
	ports, _ := json.Marshal(st.PortStatus) // It holds only texts and numbers.
	return append(append(append(b, `,"PortStatus":`...), ports...), '}')
}

// appendMember appends a member of an object, unless its value is empty.
func appendMember(b []byte, prefix, value string) []byte {
	if value == "" {
		return b
	}
	return appendText(append(b, prefix...), value)
}

func appendText(b []byte, s string) []byte {
	for i := range len(s) {
		if c := s[i]; c < ' ' || c > '~' || c == '"' || c == '\\' || c == '<' || c == '>' || c == '&' {
			quoted, _ := json.Marshal(s) // A string always has an encoding.
			return append(b, quoted...)
		}
	}
	return append(append(append(b, '"'), s...), '"')
}

func appendTime(b []byte, t time.Time) []byte {
	return append(t.AppendFormat(append(b, '"'), time.RFC3339Nano), '"')
}

func appendVersion(b []byte, v swarm.Version) []byte {
	if v.Index == 0 {
		return append(b, "{}"...)
	}
	return append(strconv.AppendUint(append(b, `{"Index":`...), v.Index, 10), '}')
}
