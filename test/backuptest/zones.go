package backuptest

import (
	"cmp"
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/reflect/protoreflect"

	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// notSettings lists the fields of a zone that `zone update` does not set.
var notSettings = []protoreflect.Name{"id", "meta", "name", "guard"}

// samples has valid values in protobuf's text format, by the name of the field. Switches need no
// entry. A list has two values, because a change can keep the length of the list.
var samples = map[protoreflect.Name][]string{
	"host_ports":       {`{protocol: PROTOCOL_TCP port: 81}`, `{protocol: PROTOCOL_UDP port: 81}`, `{protocol: PROTOCOL_UDP port: 82}`},
	"offline_limit_ns": {`3600000000000`, `7200000000000`},
	"quotas":           {`{key: "tasks" value: 7}`, `{key: "tasks" value: 0}`, `{key: "tasks" value: -1}`},
	"name_prefixes":    {`"shop-"`, `"pay-"`},
	"port_ranges":      {`{first: 8000 last: 8010}`, `{first: 8001 last: 8010}`, `{first: 8001 last: 8020}`},
	"confinement":      {`CONFINEMENT_STRICT`},
	"capability_add":   {`"NET_ADMIN"`, `"SYS_TIME"`},
	"capabilities":     {`"NET_ADMIN"`, `"SYS_TIME"`},
	"capability_drop":  {`"CHOWN"`, `"KILL"`},
	"images":           {`"registry.example/shop/*"`, `"registry.example/pay/*"`},
	"bind_mounts":      {`"/srv/shop"`, `"/srv/pay"`},
	"identity_dns":     {`"shop.example"`, `"pay.example"`},
	"audiences":        {`"shop"`, `"pay"`},
	"share_servers":    {`"192.0.2.1"`, `"192.0.2.2"`},
	"log_destinations": {`"tcp://192.0.2.1:514"`, `"tcp://192.0.2.2:514"`},
	"log_forward":      {`"tcp://192.0.2.1:514"`, `"tcp://192.0.2.2:514"`},
	"egress_allowed":   {`"0.0.0.0/0:443/tcp"`, `"192.0.2.1:443/tcp"`},
	"name":             {`"agent"`, `"proxy"`},
}

// WalkZoneSettings creates the zone "prod", and then sets, changes and clears each of its settings.
// Each step is a subtest, in which check must call change once. The settings come from the
// definition of api.Zone, so a new one is either walked or fails the test.
func (c *Cluster) WalkZoneSettings(t *testing.T, check func(t *testing.T, change func())) {
	zone := storetest.Zone("prod")
	storetest.Propose(t, c.Store, store.Put(zone, 0))
	put := func(t *testing.T, settings string) {
		t.Helper()
		next := new(api.Zone)
		if err := prototext.Unmarshal([]byte(settings), next); err != nil {
			t.Fatalf("Unmarshal(%s) = %v", settings, err)
		}
		next.Id, next.Name = zone.Id, zone.Name
		storetest.Propose(t, c.Store, store.Put(next, c.View().Zone(zone.Name).Meta.Version))
	}
	// frame is the text of a zone, with %s in the place of the message's fields.
	var walk func(message protoreflect.MessageDescriptor, frame string)
	walk = func(message protoreflect.MessageDescriptor, frame string) {
		for i := range message.Fields().Len() {
			f := message.Fields().Get(i)
			name, values, frame := string(f.Name()), samples[f.Name()], frame
			if message.Name() == "ProtectedService" && name != "name" {
				frame = fmt.Sprintf(frame, `name: "agent" %s`)
			}
			unset := fmt.Sprintf(frame, "")
			switch {
			case message.Name() == "Zone" && slices.Contains(notSettings, f.Name()):
				continue
			case name == "name", message.Name() == "Owned": // These messages must not be empty.
				unset = ""
			case f.Kind() == protoreflect.BoolKind:
				values = []string{"true"}
			case values == nil && f.Message() != nil:
				walk(f.Message(), fmt.Sprintf(frame, name+" {%s}"))
				continue
			case values == nil:
				t.Fatalf("the setting %s has no samples", f.FullName())
			}
			put(t, unset)
			for _, value := range append(slices.Clip(values), "") {
				settings := unset
				if value != "" {
					settings = fmt.Sprintf(frame, name+": "+value)
				}
				t.Run(fmt.Sprintf("%s.%s=%s", message.Name(), name, cmp.Or(value, "none")), func(t *testing.T) {
					check(t, func() { put(t, settings) })
				})
			}
		}
	}
	walk(zone.ProtoReflect().Descriptor(), "%s")
}
