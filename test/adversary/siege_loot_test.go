package adversary

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/backup"
	"warden/secrets"
	"warden/store"
	"warden/test/agetest"
)

// loot is the whole state of the cluster, with all its keys.
type loot struct{ *store.View }

// plunder takes the state as root on a manager can: with a backup for a key of its own.
func (s *siege) plunder(t *testing.T) loot {
	key, err := agetest.ClassicKey()
	check(t, err)
	path := filepath.Join(t.TempDir(), "loot.age")
	s.m.Ctl("backup", "recipient", "add", key.Recipient().String())
	s.m.Ctl("backup", "create", path)
	data, err := os.ReadFile(path)
	check(t, err)
	file, err := backup.Open(bytes.NewReader(data), key)
	check(t, err)
	return loot{file.State.View()}
}

// task returns a copy of the running task of a service.
func (l loot) task(t *testing.T, service string) *api.Task {
	t.Helper()
	for _, task := range l.TasksByService(l.ServiceByName(service).GetId()) {
		if task.Status.State == api.TaskState_TASK_RUNNING {
			return api.Clone(task)
		}
	}
	t.Fatalf("service %s has no running task", service)
	return nil
}

// opened returns what the cluster's keys reveal of a version of a secret.
func (l loot) opened(t *testing.T, id string, version uint64) (data []byte) {
	keyset, err := secrets.ParseKeyset(l.Cluster().Keyset)
	check(t, err)
	v := l.SecretVersion(id, version)
	value, err := secrets.OpenVersion(keyset, l.Cluster().Id, id, version, v.Ciphertext, v.WrappedKey)
	check(t, err)
	check(t, value.Use(func(b []byte) error { data = bytes.Clone(b); return nil }))
	return data
}

// searches looks for the planted secret in the manager's files, in the decrypted state, and in the
// memory of all processes on the manager's host.
func (s *siege) searches(t *testing.T, l loot) (found bool) {
	// A label proves that the search of the memory finds what is there.
	marker, marked := warden.NewID(), false
	s.m.Ctl("node", "update", "--label-add", "marker="+marker, "m1")
	look := func(where string, data []byte) {
		if bytes.Contains(data, []byte(planted)) {
			t.Log("the secret is in", where)
			found = true
		}
	}
	eachMapping(t, s.m.Root(), func(data []byte) {
		look("memory", data)
		marked = marked || bytes.Contains(data, []byte(marker))
	})
	if !marked {
		t.Error("the search does not find a label in the manager's memory")
	}
	check(t, filepath.WalkDir(filepath.Dir(s.m.Log), func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			data, _ := os.ReadFile(path) // The daemon may have removed a temporary file.
			look(path, data)
		}
		return nil
	}))
	var state bytes.Buffer
	check(t, l.Write(&state))
	look("the state", state.Bytes())
	for _, secret := range l.Secrets() {
		for _, v := range l.SecretVersions(secret.Id) {
			look("secret "+secret.Name, l.opened(t, secret.Id, v.Version))
		}
	}
	return found
}

// eachMapping calls f with each writable mapping of the processes in a host's /proc. It leaves out
// process 1, which is a copy of this test.
func eachMapping(t *testing.T, root string, f func([]byte)) {
	all, err := filepath.Glob(filepath.Join(root, "proc/[0-9]*"))
	check(t, err)
	for _, dir := range all {
		if filepath.Base(dir) == "1" {
			continue
		}
		mappings, _ := os.ReadFile(filepath.Join(dir, "maps"))
		mem, err := os.Open(filepath.Join(dir, "mem"))
		if err != nil { // The process has ended.
			continue
		}
		for line := range strings.Lines(string(mappings)) {
			var from, to int64
			if _, err := fmt.Sscanf(line, "%x-%x rw", &from, &to); err == nil {
				data := make([]byte, to-from)
				n, _ := mem.ReadAt(data, from)
				f(data[:n])
			}
		}
		mem.Close()
	}
}
