package rafttransport_test

import (
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"warden"
	"warden/store/rafttransport"
)

const callMax = 4 << 20 // maximum size of a call in these tests, in bytes

// tell serves a connection from alice, on which say writes. It returns the codes of the errors that
// Refused received until the connection ended.
func tell(t *testing.T, say func(w io.WriteCloser, call *rafttransport.Transport)) (told []warden.Code) {
	t.Helper()
	tr := rafttransport.New(bob, nobody, slog.New(slog.DiscardHandler))
	t.Cleanup(func() { tr.Close() })
	tr.BoundCalls(callMax)
	// Refused runs on the goroutine of Serve or while Serve waits, so told needs no lock.
	tr.Refused = func(_ string, err error) { told = append(told, warden.CodeOf(err)) }
	// This goroutine stands in for raft.
	go func() {
		for {
			select {
			case rpc := <-tr.Consumer():
				if rpc.Reader != nil {
					io.Copy(io.Discard, rpc.Reader)
				}
				rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
			case <-t.Context().Done():
				return
			}
		}
	}()
	mine, theirs := pair(t)
	ended := make(chan struct{})
	go func() { defer close(ended); tr.Serve(theirs, alice) }()
	say(mine, caller(t, mine))
	wait(t, ended, "the end of the connection")
	return told
}

// Refused is called once for a connection that ends because of bad input, and not at all if the
// peer just disconnects.
func TestRefusedIsTold(t *testing.T) {
	// giant is the start of an append with 1,024 entries. Each entry, defined below, has 1 MiB.
	const giant = "\x00\x81\xa7Entries\xdd\x00\x00\x04\x00"
	entry := "\x81\xa4Data\xc6\x00\x10\x00\x00" + strings.Repeat("x", 1<<20)
	for name, c := range map[string]struct {
		say  func(w io.WriteCloser, call *rafttransport.Transport)
		want warden.Code
	}{
		"no call": {func(w io.WriteCloser, _ *rafttransport.Transport) { io.WriteString(w, "GET / HTTP/1.1\r\n\r\n") }, warden.CodeInvalid},
		"another's name": {func(_ io.WriteCloser, call *rafttransport.Transport) {
			call.RequestVote(bob, bob, &raft.RequestVoteRequest{RPCHeader: header(carol), Term: 7}, &raft.RequestVoteResponse{})
			call.RequestVote(bob, bob, &raft.RequestVoteRequest{RPCHeader: header(carol), Term: 7}, &raft.RequestVoteResponse{})
		}, warden.CodeDenied},
		"too long": {func(w io.WriteCloser, _ *rafttransport.Transport) {
			err := error(nil)
			for io.WriteString(w, giant); err == nil; _, err = io.WriteString(w, entry) {
			}
		}, warden.CodeTooLarge},
		"goes away":             {func(w io.WriteCloser, _ *rafttransport.Transport) { w.Close() }, ""},
		"goes away in its call": {func(w io.WriteCloser, _ *rafttransport.Transport) { io.WriteString(w, giant+entry); w.Close() }, ""},
		"goes away after one": {func(w io.WriteCloser, call *rafttransport.Transport) {
			call.RequestVote(bob, bob, &raft.RequestVoteRequest{RPCHeader: header(alice), Term: 7}, &raft.RequestVoteResponse{})
			w.Close()
		}, ""},
	} {
		told := tell(t, c.say)
		if len(told) > 1 || len(told) == 0 && c.want != "" || len(told) == 1 && told[0] != c.want {
			t.Errorf("%s: told of %q, want %q", name, told, c.want)
		}
	}
}

// The size limit applies to each call and not to their sum. It does not apply to the content of a
// snapshot.
func TestLongCallsPass(t *testing.T) {
	told := tell(t, func(w io.WriteCloser, call *rafttransport.Transport) {
		entry := &raft.Log{Index: 4, Term: 7, Data: make([]byte, callMax/2)}
		for range 4 {
			if err := call.AppendEntries(bob, bob, &raft.AppendEntriesRequest{RPCHeader: header(alice), Term: 7, Entries: []*raft.Log{entry}}, &raft.AppendEntriesResponse{}); err != nil {
				t.Errorf("an append: %v", err)
			}
		}
		const size = 2 * callMax
		if err := call.InstallSnapshot(bob, bob, &raft.InstallSnapshotRequest{RPCHeader: header(alice), SnapshotVersion: 1, Term: 7, Size: size,
			Configuration: configuration()}, &raft.InstallSnapshotResponse{}, io.LimitReader(zeros{}, size)); err != nil {
			t.Errorf("a snapshot: %v", err)
		}
		w.Close()
	})
	if len(told) != 0 {
		t.Errorf("told of %q", told)
	}
}

// zeros is an endless reader.
type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }
