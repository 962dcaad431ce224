package replay

import (
	"bytes"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/audit"
	"warden/store/state"
)

// A stretch is the part of a log that one release has written.
type stretch struct {
	Release string
	Entries []entry
}

// An entry is a command of a log, and what the release's own rules made of it. The bytes are
// protobuf messages.
type entry struct {
	Index    uint64
	Command  []byte
	Code     string   // of the refusal; empty if the command was accepted
	Versions []uint64 // of the result
	Header   []byte   // of a snapshot after the command; it has the audit log's tree
	// Gone and Came are the objects that only the state before, or only the state after the command
	// has. A record that changed is in both.
	Gone, Came []string
}

// A life is the releases that a recorded cluster has run, in turn.
type life []release

// lives returns a life for each release, and one through all of them.
func lives() (all []life) {
	for _, r := range releases {
		all = append(all, life{r})
	}
	return append(all, releases)
}

func (l life) name() string {
	if len(l) == 1 {
		return l[0].name
	}
	return l[0].name + "-to-" + l[len(l)-1].name
}

func (l life) path() string { return filepath.Join("testdata/logs", l.name()+".gob.zst") }

// TestReplay applies each recorded log from its first entry.
func TestReplay(t *testing.T) {
	for _, l := range lives() {
		t.Run(l.name(), func(t *testing.T) {
			t.Parallel()
			log := load[[]stretch](t, l.path())
			if len(log) != len(l) {
				t.Fatalf("the log has %d stretches, want %d", len(log), len(l))
			}
			r := replica{state.New(), map[state.Key]*api.Object{}}
			for i, s := range log {
				refusals := map[string]int{}
				for _, e := range s.Entries {
					if err := r.apply(e); err != nil {
						t.Fatalf("command %d, which release %s wrote: %v\nThe command is %.2000s", e.Index, s.Release, err,
							fmt.Sprint(parse[api.Command](e.Command)))
					}
					if e.Code != "" {
						refusals[e.Code]++
					}
				}
				if err := r.compareSnapshot(parse[api.SnapshotHeader](s.Entries[len(s.Entries)-1].Header)); err != nil {
					t.Fatalf("after the last command of release %s: %v", s.Release, err)
				}
				t.Logf("release %s: %d commands, %d records, refusals %v", s.Release, len(s.Entries), len(r.want), refusals)
				if got := r.state.View().ApplyVersion(); got != l[i].applyVersion {
					t.Errorf("release %s ends at apply version %d, want %d", s.Release, got, l[i].applyVersion)
				}
				if len(refusals) == 0 {
					t.Errorf("release %s has refused no command", s.Release)
				}
			}
		})
	}
}

// A replica is a state under today's rules, beside the records that the release had.
type replica struct {
	state *state.State
	want  map[state.Key]*api.Object
}

// apply applies a command, and returns the first difference from what the release did.
func (r replica) apply(e entry) error {
	result, keys := r.state.Apply(e.Index, e.Command)
	if result.GetCode() != e.Code || !slices.Equal(result.GetVersions(), e.Versions) {
		return fmt.Errorf("the result is {%v}, want the code %q and the versions %v", result, e.Code, e.Versions)
	}
	for _, b := range e.Gone {
		key := keyOf(parse[api.Object]([]byte(b)))
		delete(r.want, key)
		keys = append(keys, key)
	}
	for _, b := range e.Came {
		o := parse[api.Object]([]byte(b))
		r.want[keyOf(o)] = o
		keys = append(keys, keyOf(o))
	}
	view := r.state.View()
	for _, key := range keys {
		if err := r.compare(key, view.Object(key.Kind, key.ID)); err != nil {
			return err
		}
	}
	want, err := audit.TreeOf(parse[api.SnapshotHeader](e.Header).GetAudit())
	if err != nil {
		return err
	}
	if got := view.AuditTree(); got.Size() != want.Size() || got.Root() != want.Root() {
		return fmt.Errorf("the audit log has %d records and the root %v, want %d and %v. The command's records are\n%s",
			got.Size(), got.Root(), want.Size(), want.Root(), bytes.Join(r.state.Audited(), []byte("\n")))
	}
	return nil
}

func (r replica) compare(key state.Key, got *api.Object) error {
	if want := r.want[key]; !proto.Equal(got, want) {
		return fmt.Errorf("the record %v is\n%v\nwant\n%v", key, got, want)
	}
	return nil
}

// compareSnapshot compares the whole state, except the stored results, whose texts may change.
func (r replica) compareSnapshot(want *api.SnapshotHeader) error {
	var snapshot bytes.Buffer
	if err := r.state.View().Write(&snapshot); err != nil {
		return err
	}
	got := new(api.SnapshotHeader)
	if err := protodelim.UnmarshalFrom(&snapshot, got); err != nil {
		return err
	}
	if !proto.Equal(got, want) {
		return fmt.Errorf("the snapshot's header is\n%v\nwant\n%v", got, want)
	}
	for range got.GetObjects() {
		o := new(api.Object)
		if err := protodelim.UnmarshalFrom(&snapshot, o); err != nil {
			return err
		}
		if err := r.compare(keyOf(o), o); err != nil {
			return err
		}
	}
	return nil
}

func keyOf(o *api.Object) state.Key {
	kind, record := state.Unwrap(o)
	return state.Key{Kind: kind, ID: record.GetId()}
}

// parse decodes a recorded message, and panics if the bytes do not parse.
func parse[M any, P interface {
	*M
	proto.Message
}](b []byte) P {
	m := P(new(M))
	if err := proto.Unmarshal(b, m); err != nil {
		panic(err)
	}
	return m
}
