package vm

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/testcluster"
)

// limit is how long the story waits for something that takes seconds on a real host.
const limit = 2 * time.Minute

// story is a cluster of three hosts that each run one task of the service web, and a client
// outside.
type story struct {
	t      *testing.T
	bed    *bed.Bed
	hosts  []*bed.Host // the first one is the manager
	client *bed.Host
}

// TestThreeNodes runs a service on three nodes that the kernel's WireGuard connects. No task may
// fail, and no connection may break.
func TestThreeNodes(t *testing.T) {
	filter := os.Getenv(rpFilterVar)
	if filter == "" {
		t.Skip("runs inside the guest of TestStockKernel")
	}
	s := newStory(t, filter)
	s.everyNodeReachesEveryTask()
	s.rotateKeys()
	if os.Getenv(longVar) != "" {
		s.underLoad("key rotations", func() {
			for range 4 {
				s.rotateKeys()
			}
		})
		s.underLoad("an update", func() {
			s.hosts[0].CtlFor(3*limit, "service", "update", "--detach=false", "--env-add", "ROUND=2", "web")
		})
		s.underLoad("a crash of all daemons", s.crashDaemons)
		for _, h := range s.hosts {
			h.FlushRules()
		}
	}
	s.everyNodeReachesEveryTask()
	s.hosts[0].Ctl("network", "check")
	s.hosts[0].Ctl("status")
	testcluster.NoFailedTask(t, s.hosts[0].Ctl("service", "ps", "--no-trunc", "web"))
	s.noTrouble()
}

func newStory(t *testing.T, rpFilter string) *story {
	b := bed.New(t)
	s := &story{t: t, bed: b, client: b.Client("client"), hosts: b.Hosts([]string{"m1", "w1", "w2"})}
	s.client.Patience(30 * time.Second) // five hosts share one slow processor
	s.client.Pace(400 * time.Millisecond)
	for _, h := range s.hosts {
		s.run(h, "sh", "-c", `for f in /proc/sys/net/ipv4/conf/*/rp_filter; do echo $0 >$f; done`, rpFilter)
	}
	b.Echo(append(slices.Clone(s.hosts), s.client)...)
	b.Form(s.hosts[:1], s.hosts[1:])
	m := s.hosts[0]
	m.Ctl("node", "update", "--availability", "active", m.Name)
	m.Ctl("network", "create", "front")
	m.Ctl("service", "create", "--detach=false", "--name", "web", "--replicas", "3", "--network", "front",
		"-p", "80:80", "-p", "80:80/udp", "host", bed.EchoPath, "serve", "web", "80")
	for _, h := range s.hosts {
		if keys := s.tunnels(h); len(keys) != 1 {
			t.Fatalf("WireGuard devices of the kernel on %s = %q, want one", h.Name, keys)
		}
	}
	return s
}

func (s *story) run(h *bed.Host, argv ...string) string {
	s.t.Helper()
	out, err := h.Run(argv...)
	if err != nil {
		s.t.Fatalf("%s: %v", h.Name, err)
	}
	return out
}

var device = regexp.MustCompile(`(?m)^\d+: [^:]+`)

// tunnels returns the index and the name of each device of the kernel's WireGuard on a host.
func (s *story) tunnels(h *bed.Host) []string {
	s.t.Helper()
	return device.FindAllString(s.run(h, "ip", "-oneline", "link", "show", "type", "wireguard"), -1)
}

// everyNodeReachesEveryTask calls all tasks through the published port of each node, and by name
// from each task. It also transfers more data than fits into one packet.
func (s *story) everyNodeReachesEveryTask() {
	s.t.Helper()
	for _, h := range s.hosts {
		for _, network := range []string{"tcp", "udp"} {
			bed.AwaitTasks(s.t, limit, len(s.hosts), network+" port of "+h.Name, func() (bed.Answer, error) { return s.client.Call(network, h.IP+":80") })
		}
		s.run(s.client, bed.EchoPath, "pour", h.IP+":80", "100000")
		for _, task := range h.Servers("web") {
			bed.AwaitTasks(s.t, limit, len(s.hosts), "web from "+h.Name, func() (bed.Answer, error) { return task.Call("tcp", "web:80") })
		}
	}
}

// rotateKeys has all nodes replace their tunnel keys while connections are open, and waits until
// the devices with the old keys are gone.
func (s *story) rotateKeys() {
	s.t.Helper()
	old := map[*bed.Host][]string{}
	var held []func() error
	for _, h := range s.hosts {
		old[h] = s.tunnels(h)
		held = append(held, s.client.Hold(h.IP+":80"))
	}
	s.hosts[0].Ctl("network", "rotate-keys")
	testcluster.Await(s.t, limit, func() error {
		for _, h := range s.hosts {
			if now := s.tunnels(h); len(now) != 1 || slices.Equal(now, old[h]) {
				return fmt.Errorf("WireGuard devices of %s = %q, want one that replaces %q", h.Name, now, old[h])
			}
		}
		return nil
	})
	for _, end := range held {
		if err := end(); err != nil {
			s.t.Errorf("during a key rotation: %v", err)
		}
	}
}

// underLoad calls the published port of the last node for as long as the change takes.
func (s *story) underLoad(what string, change func()) {
	s.t.Helper()
	end := s.client.Load(s.hosts[len(s.hosts)-1].IP + ":80")
	change()
	l := end()
	s.t.Logf("%s: answers %v, the slowest after %s", what, l.Answers, l.Longest)
	if l.Failures > 0 || len(l.Answers) == 0 {
		s.t.Errorf("%d calls failed during %s:\n%s", l.Failures, what, strings.Join(l.Failed, "\n"))
	}
}

func (s *story) crashDaemons() {
	for _, h := range s.hosts {
		h.Kill()
	}
	for _, h := range s.hosts {
		h.Start()
	}
	s.bed.AwaitReady(s.hosts[0], len(s.hosts))
}

var trouble = regexp.MustCompile(`.*the state of this node's network changed.* trouble=".*`)

// noTrouble fails the test if a node has ever reported trouble with its network. Whether a task
// fails because of such trouble depends on timing, so the table of tasks alone would miss some.
func (s *story) noTrouble() {
	s.t.Helper()
	for _, h := range s.hosts {
		log, err := os.ReadFile(h.Log)
		if err != nil {
			s.t.Fatal(err)
		}
		for _, line := range trouble.FindAll(log, -1) {
			s.t.Errorf("%s logged: %s", h.Name, line)
		}
	}
}
