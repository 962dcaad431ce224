package upgrade

import (
	"bufio"
	"bytes"
	"flag"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/shares"
	"warden/store"
	"warden/test/testcluster"
)

// TestStored opens what a manager of each release left on its disk: its locked key file, its log
// and its snapshot. The managers of the later releases were killed, so their last changes are only
// in the log's journal. Unlike the other tests, this one needs no history of the project.
//
// The file view in each folder has the records as the release itself read them. A checkout of the
// release writes that file, with this test in place and the flag -write.
func TestStored(t *testing.T) {
	for _, release := range []string{"first-release", "second-release", "third-release", "fourth-release", "fifth-release", "sixth-release"} {
		t.Run(release, func(t *testing.T) { openStored(t, filepath.Join("testdata", release)) })
	}
}

func openStored(t *testing.T, stored string) {
	dir := copyStored(t, stored)
	file, err := autolock.ReadKeyFile(filepath.Join(dir, "identity/node.key"))
	if err != nil {
		t.Fatal(err)
	}
	key, err := autolock.ParseUnlockKey(combined(t, bytes.TrimSpace(read(t, filepath.Join(dir, "unlock-key")))))
	if err != nil {
		t.Fatal(err)
	}
	id, err := file.Unlock(key)
	if err != nil {
		t.Fatal(err)
	}
	_, network := raft.NewInmemTransport(raft.ServerAddress(id.NodeID))
	s, err := store.Open(store.Config{ClusterID: id.ClusterID, NodeID: id.NodeID, Dir: filepath.Join(dir, "raft"), Sealer: autolock.NewSealer(id.Keyring),
		Transport: network, Logger: slog.New(slog.DiscardHandler), Heartbeat: 50 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close(t.Context())
	testcluster.Await(t, 20*time.Second, func() error { return s.Fresh(t.Context()) })

	var now bytes.Buffer
	if err := s.View().Write(&now); err != nil {
		t.Fatal(err)
	}
	if *write {
		if err := os.WriteFile(filepath.Join(stored, "view"), now.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	then, err := os.ReadFile(filepath.Join(stored, "view"))
	if err != nil {
		t.Fatal(err)
	}
	want, got := objects(t, bytes.NewReader(then)), objects(t, &now)
	if len(got) != len(want) || len(want) < 20 {
		t.Errorf("%d records, want %d", len(got), len(want))
	}
	for i := range min(len(got), len(want)) {
		if !proto.Equal(got[i], want[i]) {
			t.Errorf("record %d is\n%v\nthe release read\n%v", i, got[i], want[i])
		}
	}
	if s.View().ApplyVersion() >= warden.AuditVersion {
		checkAudit(t, s, read(t, filepath.Join(dir, "operator/audit.jsonl")))
	}
}

// combined combines the shares in text into the unlock key. If text is already a key, it returns
// text.
func combined(t *testing.T, text []byte) (key []byte) {
	t.Helper()
	if !shares.Is(text) {
		return text
	}
	c := shares.Collector{Kind: shares.Kind{Purpose: shares.Unlock, Key: autolock.UnlockKeyText}}
	for share := range bytes.FieldsSeq(text) {
		done, err := c.Add(share)
		if err != nil {
			t.Fatal(err)
		}
		if done != nil {
			_ = done.Key.Use(func(b []byte) error { key = bytes.Clone(b); return nil })
		}
	}
	return key
}

var write = flag.Bool("write", false, "write the files in testdata")

// objects reads the records of a snapshot's content.
func objects(t *testing.T, r io.Reader) (all []*api.Object) {
	t.Helper()
	in := bufio.NewReader(r)
	h := new(api.SnapshotHeader)
	if err := protodelim.UnmarshalFrom(in, h); err != nil {
		t.Fatal(err)
	}
	for range h.Objects {
		o := new(api.Object)
		if err := (protodelim.UnmarshalOptions{MaxSize: 2 << 20}).UnmarshalFrom(in, o); err != nil {
			t.Fatal(err)
		}
		all = append(all, o)
	}
	return all
}
