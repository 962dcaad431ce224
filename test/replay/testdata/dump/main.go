// Command dump replays the raft log of a stopped manager, and prints what each command did:
//
//	dump STATE-DIR
//
// test/upgrade/build.sh compiles it inside the source of a release, so that the rules are those of
// the release. It may therefore use only what all releases have. The manager must not be locked.
// The output is a gob of the type []entry, which package replay describes.
package main

import (
	"bytes"
	"encoding/gob"
	"log"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/autolock"
	"warden/store"
	"warden/store/sealedlog"
)

type entry struct {
	Index      uint64
	Command    []byte
	Code       string
	Versions   []uint64
	Header     []byte
	Gone, Came []string
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: dump STATE-DIR")
	}
	dir := os.Args[1]
	id := must(must(autolock.ReadKeyFile(filepath.Join(dir, "identity/node.key"))).Identity())
	logs := must(sealedlog.Open(filepath.Join(dir, "raft"), id.ClusterID, id.NodeID, autolock.NewSealer(id.Keyring), slog.Default()))
	if first := must(logs.FirstIndex()); first != 1 {
		log.Fatalf("the log begins at index %d, so it is not whole", first)
	}
	state := store.NewState()
	var entries []entry
	var before []string
	for i := range must(logs.LastIndex()) {
		var l raft.Log
		check(logs.GetLog(i+1, &l))
		if l.Type != raft.LogCommand {
			continue
		}
		result, _ := state.Apply(l.Index, l.Data)
		var snapshot bytes.Buffer
		check(state.View().Write(&snapshot))
		header, after := split(snapshot.Bytes())
		entries = append(entries, entry{l.Index, l.Data, result.GetCode(), result.GetVersions(), header,
			without(before, after), without(after, before)})
		before = after
	}
	check(gob.NewEncoder(os.Stdout).Encode(entries))
}

// split returns the header of a snapshot, and its objects in the order of their bytes.
func split(snapshot []byte) (header []byte, objects []string) {
	next := func() []byte {
		message, n := protowire.ConsumeBytes(snapshot)
		check(protowire.ParseError(n))
		snapshot = snapshot[n:]
		return message
	}
	header = bytes.Clone(next())
	var h api.SnapshotHeader
	check(proto.Unmarshal(header, &h))
	for range h.GetObjects() {
		objects = append(objects, string(next()))
	}
	slices.Sort(objects)
	return header, objects
}

// without returns the objects that the sorted list others lacks.
func without(objects, others []string) (rest []string) {
	for _, o := range objects {
		if _, found := slices.BinarySearch(others, o); !found {
			rest = append(rest, o)
		}
	}
	return rest
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
