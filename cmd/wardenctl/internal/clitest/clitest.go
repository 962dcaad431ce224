// Package clitest holds the records, golden files and helpers that the tests of several of
// wardenctl's packages share. Only tests import it.
package clitest

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warden/api"
)

const (
	UnlockKey = "WDNKEY-1-0123456789-abcdef"
	Token     = "WDNTKN-1-0123456789-abcdef"
)

func Meta(ns int64) *api.Meta { return &api.Meta{Version: 1, Index: 7, CreatedNs: ns, UpdatedNs: ns} }

// QuestionWatch is a standard error that is called at each question.
type QuestionWatch func()

func (w QuestionWatch) Write(p []byte) (int, error) {
	if bytes.HasSuffix(p, []byte("[y/N] ")) {
		w()
	}
	return len(p), nil
}

var update = flag.Bool("update", false, "write the golden files")

var Now = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

func Before(d time.Duration) int64 { return Now.Add(-d).UnixNano() }

// Golden compares with testdata/golden/NAME, or writes it.
func Golden(t *testing.T, name string, got []byte) {
	t.Helper()
	path := filepath.Join("testdata", "golden", name)
	if *update {
		if err := os.WriteFile(path, got, 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s: got\n%s\nwant\n%s", name, got, want)
	}
}

func Nodes() ([]*api.Node, []*api.NodeState) {
	m, w := api.Role_ROLE_MANAGER, api.Role_ROLE_WORKER
	description := &api.NodeDescription{Version: "1.0.0", Os: "linux", Arch: "amd64", NanoCpus: 2e9, MemoryBytes: 4 << 30, Executor: "process",
		// newer than any release, so that the golden files stay
		SecretMounts: "detached", ApplyVersion: 1000,
		EngineLabels: map[string]string{"gpu": "no"}, Hostname: "m1"}
	nodes := []*api.Node{
		{Id: "w2" + strings.Repeat("d", 23), Hostname: "w2\x1b[31m", Role: w, DesiredRole: w, Zone: "pci",
			Availability: api.Availability_AVAILABILITY_PAUSE, Ip: "192.0.2.5"},
		{Id: "m1" + strings.Repeat("a", 23), Meta: &api.Meta{Version: 4, Index: 12, CreatedNs: Before(time.Hour),
			UpdatedNs: Before(time.Minute)}, Hostname: "m1", Role: m, DesiredRole: m,
			Zone: "default", Availability: api.Availability_AVAILABILITY_DRAIN, Address: "192.0.2.1:2377", Description: description,
			LeafNotAfterNs: Now.Add(90 * 24 * time.Hour).UnixNano(),
			KeyHash:        []byte{0xab, 0xcd}, LeafRole: m, LeafZone: "default", LeafGeneration: 1, Labels: map[string]string{"rack": "1"}},
		{Id: "m2" + strings.Repeat("b", 23), Hostname: "m2", Role: m, DesiredRole: m, Zone: "default",
			Availability: api.Availability_AVAILABILITY_DRAIN},
		{Id: "m3" + strings.Repeat("c", 23), Hostname: "m3", Role: m, DesiredRole: w, Zone: "default",
			Availability: api.Availability_AVAILABILITY_ACTIVE},
	}
	states := []*api.NodeState{
		{NodeId: nodes[1].Id, Liveness: api.Liveness_LIVENESS_READY, Leader: true, Reachable: true, Raft: "voter", LockState: "sealed"},
		{NodeId: nodes[0].Id, Liveness: api.Liveness_LIVENESS_DOWN, Message: "no session for 20s"},
	}
	return nodes, states
}

func Tasks() []*api.Task {
	task := func(id string, slot uint64, age time.Duration, desired, state api.TaskState, node, message, failure string, exit int32) *api.Task {
		return &api.Task{Id: id + strings.Repeat("t", 23), Meta: &api.Meta{CreatedNs: Before(age), UpdatedNs: Before(age)}, ServiceId: "svc",
			ServiceName: "web", Slot: slot, NodeId: node,
			DesiredState: desired, Spec: &api.TaskSpec{Image: "host", Zone: "pci"},
			Status: &api.TaskStatus{State: state, Message: message, Error: failure, ExitCode: exit, TimeNs: Before(age)}}
	}
	run, stop := api.TaskState_TASK_RUNNING, api.TaskState_TASK_SHUTDOWN
	return []*api.Task{
		task("t1", 1, time.Hour, stop, api.TaskState_TASK_FAILED, "w2"+strings.Repeat("d", 23), "ended", "", 3),
		task("t2", 1, time.Minute, run, run, "w2"+strings.Repeat("d", 23), "started", "", 0),
		task("t3", 2, 10*time.Second, run, api.TaskState_TASK_PENDING, "", `no suitable node (2 nodes not in zone "pci")`, "", 0),
		task("t4", 1, 2*time.Hour, stop, api.TaskState_TASK_REJECTED, "gone"+strings.Repeat("g", 21), "", "no such program\n\x1b[2J", 0),
	}
}

// Isolate keeps the tests away from the contexts and the daemon of whoever runs them.
func Isolate() {
	os.Setenv("WARDEN_CONFIG", os.DevNull)
	os.Setenv("WARDEN_HOST", "unix:///nowhere/warden.sock")
	os.Unsetenv("WARDEN_CONTEXT")
}
