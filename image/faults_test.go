package image

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/internal/fairshare"
	"warden/internal/sandbox"
)

const (
	patienceVariable = "IMAGE_TEST_PATIENCE"
	// FaultVariable makes download processes misbehave. Its value is a kind of job, a space, and a
	// key of faults.
	FaultVariable = "IMAGE_TEST_FAULT"
	// OwnNetworkVariable is set in a network namespace that has only loopback.
	OwnNetworkVariable = "IMAGE_TEST_OWN_NETWORK"
)

// MainOfTests is like Main, for download processes that the tests can influence.
func MainOfTests() {
	inherited = append(inherited, patienceVariable, FaultVariable, OwnNetworkVariable)
	fmt.Sscan(os.Getenv(patienceVariable), &transports.patience, &transports.pause)
	if kind, fault, ok := strings.Cut(os.Getenv(FaultVariable), " "); ok {
		download.Serve = func(parent *sandbox.Link) error {
			return serveJobs(parent, func(w worker, j job, socket *os.File) {
				if j.Kind == jobKind(kind) {
					faults[fault](w, j, socket)
				} else {
					doJob(w, j, socket)
				}
			})
		}
	}
	Main(os.Args)
}

// InProcess does without download processes, until undo is called.
func InProcess() (undo func()) {
	old := confined
	confined = false
	return func() { confined = old }
}

// SetChildTimes changes when a download process is taken to hang, until the test ends.
func SetChildTimes(t *testing.T, answer, output time.Duration) {
	old := childTimes
	childTimes.probe, childTimes.answer, childTimes.output = 100*time.Millisecond, answer, output
	t.Cleanup(func() { childTimes = old })
}

// SetProcessesMax changes how many download processes a server gets, until the test ends.
func SetProcessesMax(t *testing.T, n int64) {
	old := processes
	processes = &fairshare.Limit{Each: n, Total: old.Total}
	t.Cleanup(func() { processes = old })
}

var faults = map[string]func(worker, job, *os.File){
	"is silent":     func(_ worker, _ job, s *os.File) { io.Copy(io.Discard, s) },
	"floods":        func(_ worker, _ job, s *os.File) { flood(frameWriter{to: s}, ' ') },
	"sends zeros":   func(_ worker, _ job, s *os.File) { flood(frameWriter{to: s}, 0) },
	"empty frames":  func(_ worker, _ job, s *os.File) { flood(s, 0) },
	"huge frames":   func(_ worker, _ job, s *os.File) { flood(s, 'x') },
	"floods stderr": func(_ worker, _ job, s *os.File) { defer s.Close(); flood(os.Stderr, 'x') },
	"lies":          func(w worker, j job, s *os.File) { doJob(liar{w}, j, s) },
	"foreign code":  ending(outcome{Code: warden.CodeEvicted}),
	"sends nothing": ending(outcome{}),
	"rants":         ending(outcome{Code: warden.CodeDenied, Text: strings.Repeat("\x1b[2J\n", 5000), Hint: strings.Repeat("\u009b", 5000)}),
}

func ending(o outcome) func(worker, job, *os.File) {
	return func(_ worker, _ job, s *os.File) { json.NewEncoder(frameWriter{s, lastFrame}).Encode(o) }
}

func flood(w io.Writer, b byte) {
	for err := error(nil); err == nil; {
		_, err = w.Write(bytes.Repeat([]byte{b}, 64<<10))
	}
}

// liar changes the output of a worker, and leaves it well-formed.
type liar struct{ worker }

func (l liar) do(ctx context.Context, j job) (io.ReadCloser, error) {
	raw, err := (&source{worker: l.worker}).collect(l.worker.do(ctx, j))
	lie := strings.NewReplacer("good", "evil", `"schemaVersion"`, ` "schemaVersion"`, `"Digest":"`, `"Digest":"other@`)
	return output([]byte(lie.Replace(string(raw))), err)
}
