package specrule_test

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	"warden/api"
	"warden/internal/clients/specrule"
)

func TestTwoWriters(t *testing.T) {
	volume := func(name string) string { return `mounts:{type:MOUNT_TYPE_VOLUME target:"/v" source:"` + name + `"} ` }
	bind := func(path string) string { return `mounts:{type:MOUNT_TYPE_BIND target:"/b" source:"` + path + `"} ` }
	readOnly := func(mount string) string { return strings.Replace(mount, "{", "{read_only:true ", 1) }
	const (
		share = `mounts:{type:MOUNT_TYPE_VOLUME target:"/s" source:"s"
			driver_options:{key:"type" value:"nfs"} driver_options:{key:"device" value:"nas:/db"}}`
		one, two   = "replicas:1 ", "replicas:2 "
		global     = "mode:SERVICE_MODE_GLOBAL "
		job        = "mode:SERVICE_MODE_REPLICATED_JOB replicas:5 "
		startFirst = "update:{order:UPDATE_ORDER_START_FIRST} "
	)
	for _, c := range []struct{ service, task, folder, why string }{
		{one, volume("data"), "", ""},
		{two, volume("data"), "volume data", "on one node"},
		{two, volume(""), "", ""},
		{two, readOnly(volume("data")), "", ""},
		{two, volume("data-{{.Task.Slot}}"), "", ""},
		{two, "templates:true " + volume("data-{{.Task.ID}}"), "", ""},
		{two, "templates:true " + volume("data-{{.Node.Hostname}}"), "volume data-{{.Node.Hostname}}", "on one node"},
		{two + "placement:{replicas_max_per_node:1}", volume("data"), "", ""},
		{global, volume("data"), "", ""},
		{job, volume("data"), "volume data", "on one node"},
		{job + "max_concurrent:1", volume("data"), "", ""},

		{"replicas:0", bind("/srv"), "", ""},
		{one, bind("/srv"), "/srv", "cut off"},
		{two, bind("/srv"), "/srv", "all its tasks"},
		{one + startFirst, bind("/srv"), "/srv", "start-first"},
		{global, bind("/srv"), "", ""},
		{global + startFirst, bind("/srv"), "/srv", "start-first"},
		{two, readOnly(bind("/srv")), "", ""},
		{two, bind("/var/run/docker.sock") + bind("/run/php.sock") + bind("/etc/localtime"), "", ""},
		{one, bind("/etc/localtime") + bind("/srv"), "/srv", "cut off"},
		{one + "run:{}", bind("/srv"), "", ""},

		{one, share, "nas:/db", "cut off"},
		{global, bind("/srv") + share, "nas:/db", "all its tasks"},
		{two, readOnly(share), "", ""},
		{two, "exclusive:true " + share, "", ""},
		{two + "shared_writes:true", share, "", ""},
	} {
		text, spec := c.service+" task:{"+c.task+"}", &api.ServiceSpec{}
		if err := prototext.Unmarshal([]byte(text), spec); err != nil {
			t.Fatal(err)
		}
		if folder, why := specrule.TwoWriters(spec); folder != c.folder || !strings.Contains(why, c.why) {
			t.Errorf("TwoWriters(%s) = %q, %q, want %q, %q", text, folder, why, c.folder, c.why)
		}
	}
}
