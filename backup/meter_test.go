package backup_test

import (
	"bytes"
	"encoding/binary"
	"io"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"filippo.io/age"
	"google.golang.org/protobuf/encoding/protodelim"

	"warden"
	"warden/api"
	"warden/backup"
	"warden/store"
	"warden/test/agetest"
)

// forge returns a backup of about size bytes. It calls record for each record of the state.
func forge(t *testing.T, to age.Recipient, size int, record func(id string) store.Record) []byte {
	var records, stream, file bytes.Buffer
	header := &api.SnapshotHeader{Format: 1}
	for ; records.Len() < size; header.Objects++ {
		must(protodelim.MarshalTo(&records, store.Wrap(record(strconv.FormatUint(header.Objects, 36)))))
	}
	must(protodelim.MarshalTo(&stream, header))
	must(records.WriteTo(&stream))
	w := must(age.Encrypt(&file, to))
	frame := func(kind byte, body []byte) {
		must(w.Write(append(binary.BigEndian.AppendUint32([]byte{kind}, uint32(len(body))), body...)))
	}
	must(io.WriteString(w, "warden-backup/1\n"))
	frame('M', nil)
	for piece := range slices.Chunk(stream.Bytes(), 1<<20) {
		frame('S', piece)
	}
	frame('S', nil)
	check(t, w.Close())
	return file.Bytes()
}

func names(n int) (all []string) {
	for i := range n {
		all = append(all, strconv.FormatInt(int64(i), 36))
	}
	return all
}

func volumeMounts(n int) (all []*api.Mount) {
	for _, name := range names(n) {
		all = append(all, &api.Mount{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: name})
	}
	return all
}

func TestForgedBackupTakesLittleMemory(t *testing.T) {
	key, long := must(agetest.ClassicKey()), strings.Repeat("x", 1<<20)
	task := func(id, service, node string, mounts []*api.Mount) store.Record {
		return &api.Task{Id: id, ServiceId: id, ServiceName: service, NodeId: node, Spec: &api.TaskSpec{Mounts: mounts},
			DesiredState: api.TaskState_TASK_RUNNING, Status: &api.TaskStatus{State: api.TaskState_TASK_RUNNING}}
	}
	empty, labelled := slices.Repeat([]*api.Mount{{}}, 300_000), slices.Repeat([]*api.Mount{{Labels: map[string]string{"": ""}}}, 1000)
	zones, volumes := names(1000), volumeMounts(1000)
	placeholders := []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: strings.Repeat("{{.Service.Name}}", 100)}}
	for _, c := range []struct {
		name, text string
		mib        int
		record     func(id string) store.Record
	}{
		{"empty messages", "of memory", 16, func(id string) store.Record {
			return &api.Service{Id: id, Spec: &api.ServiceSpec{Task: &api.TaskSpec{Mounts: empty}}}
		}},
		{"empty records", "of memory", 1, func(id string) store.Record { return &api.Node{Id: id} }},
		{"small maps", "of memory", 1, func(id string) store.Record { return task(id, "", "", labelled) }},
		{"a node's ID in many keys", "too large", 2, func(id string) store.Record { return task(id, "", long, volumes[:100]) }},
		{"a service's name in many placeholders", "too large", 2, func(id string) store.Record { return task(id, long, "n", placeholders) }},
		{"keys of an index, within the allowance", "cut short", 1, func(id string) store.Record { return &api.Secret{Id: id, Zones: zones} }},
	} {
		file := forge(t, key.Recipient(), c.mib<<20, c.record)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := backup.Open(bytes.NewReader(file), key)
		runtime.ReadMemStats(&after)
		wantError(t, "Open("+c.name+")", err, warden.CodeCorrupt, c.text)
		// The sum of all allocations bounds the peak, whatever the garbage collector does.
		if n := (after.TotalAlloc - before.TotalAlloc) >> 20; n > uint64(64+48*c.mib) {
			t.Errorf("Open(%d MiB of %s) allocates %d MiB, want at most %d", c.mib, c.name, n, 64+48*c.mib)
		}
	}
}
