package deploy

import (
	"google.golang.org/protobuf/proto"

	"warden/api"
)

// CreateNetwork lists a network. Errors: CodeWrongZone, CodeExists.
func (e *Edit) CreateNetwork(r *api.CreateNetworkRequest) error {
	o := object{api.Kind_KIND_NETWORK, r.Name}
	if err := e.checkZones(o, r.Zones); err != nil {
		return err
	}
	line := &api.NetworkLine{Name: r.Name, Subnet: r.Subnet, Internal: r.Internal, Labels: r.Labels, Attachable: r.Attachable, Options: r.Options}
	switch listed := e.charter.Network(r.Name); {
	case listed == nil:
		e.draft.AddNetwork(line)
	case !proto.Equal(listed, line):
		return e.exists(o, "use that network, or choose another name")
	}
	return nil
}
