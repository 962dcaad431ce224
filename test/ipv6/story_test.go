package ipv6

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"strings"
	"testing"

	"warden/internal/network/ipv6"
	"warden/test/bed"
	"warden/test/testcluster"
)

// TestOnlyIPv6 tells the whole story with the process executor.
func TestOnlyIPv6(t *testing.T) {
	t.Parallel()
	newStory(t, false).tell()
}

// TestOnlyIPv6OnDocker tells the whole story with a Docker Engine on each host.
func TestOnlyIPv6OnDocker(t *testing.T) {
	t.Parallel()
	bed.NeedEngine(t)
	newStory(t, true).tell()
}

// tell leaves out some chapters under -short, because an emulated kernel is slow.
func (s *story) tell() {
	tasks := s.taskIDs()
	s.nothingGetsInOrOut()
	s.followTheHint()
	s.clientsGetIn()
	s.routesAreKept()
	s.routesAreRenewed()
	s.aProgramOnIPv4Refuses()
	s.tasksGetOut()
	s.tasksStayConfined()
	s.networkdRestarts()
	if !testing.Short() {
		s.theEgressListDecides()
	}
	s.stillRun(tasks)
	if !testing.Short() {
		s.underLoad("an update", lostNone, func() { s.do("service update --detach=false --env-add ROUND=2 web") })
		tasks = s.taskIDs()
		s.restartsLoseNoRequest()
	}
	s.forbiddingClosesAll()
	s.stillRun(tasks)
	if !testing.Short() {
		s.anEvictedNodePassesNobodyOn()
	}
}

func (s *story) taskIDs() string {
	return s.do("service ps --quiet --filter desired-state=running web admin db")
}

func (s *story) stillRun(tasks string) {
	s.t.Helper()
	if now := s.taskIDs(); now != tasks {
		s.t.Errorf("the tasks =\n%swant\n%s", now, tasks)
	}
}

func (s *story) nothingGetsInOrOut() {
	for _, h := range s.hosts {
		s.reaches(s.client, "tcp", at(h.IP6, sshPort), s.client.IP6)
		s.isRefused(s.client, at(h.IP6, webPort), at(h.IP6, hostModePort))
		web := s.task(h, "web")
		s.isRefused(web, at(s.client.IP6, httpsPort), at(behindNAT64, httpsPort))
		// The kernel limits the rate of ICMP errors, so only a reset refuses each call at once.
		for range 12 {
			if _, err := web.Call("tcp", at(legacyIPv4, httpsPort)); err == nil || !strings.Contains(err.Error(), "refused") {
				s.t.Fatalf("a call for which %s has no route = %v, want a reset", h.Name, err)
			}
		}
	}
}

var hint = regexp.MustCompile(`wardenctl (zone update --ipv6 allow \w+)`)

func (s *story) followTheHint() {
	var found []string
	s.await(func() error {
		out, stderr, _ := s.m.Try("status")
		if found = hint.FindStringSubmatch(out); found == nil {
			return fmt.Errorf("status does not say how tasks get a way out:\n%s%s", out, stderr)
		}
		return nil
	})
	s.do(found[1])
	testcluster.AwaitCount(s.t, s.m, found[1], 0, "status")
}

// clientsGetIn calls each task through each node.
func (s *story) clientsGetIn() {
	s.t.Helper()
	for _, h := range s.hosts {
		for _, network := range []string{"tcp", "udp"} {
			bed.AwaitTasks(s.t, limit, len(s.hosts), network+" port of "+h.Name, func() (bed.Answer, error) {
				return s.reaches(s.client, network, at(h.IP6, webPort), s.client.IP6), nil
			})
		}
		s.reaches(s.client, "tcp", at(h.IP6, adminPort), s.client.IP6)
	}
	s.reaches(s.client, "tcp", at(s.m.IP6, hostModePort), s.client.IP6)
	s.isRefused(s.client, at(s.w.IP6, hostModePort))
	s.run(s.client, bed.EchoPath, "pour", at(s.w.IP6, webPort), "100000")
}

func (s *story) aProgramOnIPv4Refuses() {
	s.isRefused(s.client, at(s.m.IP6, onlyIPv4Port), at(s.w.IP6, onlyIPv4Port))
	testcluster.AwaitOutput(s.t, s.m, `\[::\]`, "service", "ps", "--no-trunc", "admin")
	if out := s.do("service ps --no-trunc web"); strings.Contains(out, "[::]") {
		s.t.Errorf("service ps has advice for a program that listens in both families:\n%s", out)
	}
}

func (s *story) tasksGetOut() {
	for _, h := range s.hosts {
		web := s.task(h, "web")
		s.reaches(web, "tcp", at(s.client.IP6, httpsPort), h.IP6)
		s.reaches(web, "udp", at(s.client.IP6, httpsPort), h.IP6)
		s.reaches(web, "tcp", at(behindNAT64, httpsPort), h.IP6)
		if a := s.reaches(web, "tcp", at(legacyName, httpsPort), h.IP6); a.Address != behindNAT64 {
			s.t.Errorf("a task calls %s at %s, want %s", legacyName, a.Address, behindNAT64)
		}
		for _, node := range s.hosts {
			s.reaches(web, "tcp", at(node.IP6, adminPort), ipv6.Hidden.String())
			s.reaches(h, "tcp", at(node.IP6, adminPort), ipv6.Hidden.String())
		}
	}
}

func (s *story) tasksStayConfined() {
	var others []string
	for address := range strings.FieldsSeq(s.do("service ps --format {{.Address}} web db")) {
		others = append(others, at(ipv6.OfTask(netip.MustParseAddr(address)).String(), 80))
	}
	s.isRefused(s.task(s.m, "admin"), others...)
	s.isRefused(s.task(s.w, "db"), at(s.client.IP6, httpsPort), at(behindNAT64, httpsPort), at(s.w.IP6, webPort), at(s.w.IP6, sshPort))
	closed := []string{at(s.m.IP6, sshPort), at(s.w.IP6, sshPort), at(metadata, httpsPort), at(metadataBehindNAT64, httpsPort),
		at(private, httpsPort)}
	for _, address := range closed {
		s.reaches(s.w, "tcp", address, s.w.IP6) // So only Warden can keep the tasks away.
	}
	for _, h := range s.hosts {
		s.isRefused(s.task(h, "web"), closed...)
	}

	s.do("zone update --egress-add [fd00::/8]:443 default")
	for _, h := range s.hosts {
		web := s.task(h, "web")
		s.reaches(web, "tcp", at(private, httpsPort), h.IP6)
		s.isRefused(web, at(private, sshPort), at(metadata, httpsPort))
	}
}

// networkdRestarts wants the worker to get its route and its IPv6 back without help. At its start,
// systemd-networkd sets the link's sysctls, and removes routes and rules that it does not know.
func (s *story) networkdRestarts() {
	s.stopNetworkd()
	s.stopNetworkd = s.w.StartNetworkd()
	s.routesAreRenewed()
	s.clientsGetIn()
	s.reaches(s.task(s.w, "web"), "tcp", at(s.client.IP6, httpsPort), s.w.IP6)
	s.routesAreKept()
}

// open lets a task hold a connection. end returns an error if the connection has broken.
func (s *story) open(task *bed.Server, address string) (end func() error) {
	s.t.Helper()
	_, end, err := task.Open(address)
	if err != nil {
		s.t.Fatalf("%s calls %s: %v", task.Name, address, err)
	}
	return end
}

// openSSH lets a task of the worker hold a connection to the client's SSH port. awaitCut waits
// until the task's kernel has given that connection up.
func (s *story) openSSH(task *bed.Server) (awaitCut func()) {
	s.t.Helper()
	end := s.open(task, at(s.client.IP6, sshPort))
	isOpen := func() bool {
		const established = ":0016 01 " // the remote port and the state
		return strings.Contains(s.run(s.w, "cat", fmt.Sprintf("/proc/%d/net/tcp6", task.PID)), established)
	}
	if !isOpen() {
		s.t.Fatal("the task's kernel does not list its connection")
	}
	return func() {
		s.t.Helper()
		s.await(func() error {
			if isOpen() {
				return errors.New("a forbidden connection stays open")
			}
			return nil
		})
		_ = end() // The program may not have noticed the cut yet.
	}
}

func (s *story) theEgressListDecides() {
	web := s.task(s.w, "web")
	allowed, forbidden := at(s.client.IP6, httpsPort), at(s.client.IP6, sshPort)
	endAllowed, awaitCut := s.open(web, allowed), s.openSSH(web)
	s.do(fmt.Sprintf("zone update --egress listed --egress-add %s --egress-add %s/udp --egress-add %s default",
		allowed, at(s.client.IP6, 53), at(legacyIPv4, httpsPort)))
	s.awaitRefusal(web, forbidden)
	awaitCut()
	if err := endAllowed(); err != nil {
		s.t.Errorf("a connection that the list allows has broken: %v", err)
	}
	// The entry for an IPv4 address also decides about its address behind NAT64.
	s.reaches(web, "tcp", at(legacyName, httpsPort), s.w.IP6)
	s.isRefused(web, at(behindNAT64, sshPort))
	s.reaches(s.client, "tcp", at(s.w.IP6, webPort), s.client.IP6)

	s.do("zone update --egress open default")
	s.reaches(web, "tcp", forbidden, s.w.IP6)
}

func (s *story) restartsLoseNoRequest() {
	s.underLoad("a crash of the daemons", lostNone, func() {
		for _, h := range s.hosts {
			h.Kill()
			h.Start()
		}
		s.bed.AwaitReady(s.m, len(s.hosts))
		testcluster.AwaitSuccess(s.t, s.m, "network", "check")
	})
	s.underLoad("a crash of the network processes", bed.Load.SurvivedUpgrade, func() {
		for _, h := range s.hosts {
			h.KillPart("internal-network")
		}
		// A new process has loaded its rules once it obeys a new entry.
		s.do("zone update --egress-add " + at(private, sshPort) + " default")
		for _, h := range s.hosts {
			s.reaches(s.task(h, "web"), "tcp", at(private, sshPort), h.IP6)
		}
		testcluster.AwaitSuccess(s.t, s.m, "network", "check")
	})
	s.routesAreKept()
}

func lostNone(l bed.Load) bool { return l.Failures == 0 }

// underLoad calls both nodes for as long as the change takes.
func (s *story) underLoad(what string, isGood func(bed.Load) bool, change func()) {
	s.t.Helper()
	ends := []func() bed.Load{s.client.Load(at(s.m.IP6, webPort)), s.client.Load(at(s.w.IP6, webPort))}
	change()
	for i, end := range ends {
		if l := end(); !isGood(l) || len(l.Answers) < len(s.hosts) {
			s.t.Errorf("during %s, %d calls of %s failed, and these tasks answered: %v\n%s",
				what, l.Failures, s.hosts[i].Name, l.Answers, strings.Join(l.Failed, "\n"))
		}
	}
}

func (s *story) forbiddingClosesAll() {
	awaitCut := s.openSSH(s.task(s.w, "web"))
	s.do("zone update --ipv6 forbid default")
	for _, h := range s.hosts {
		s.awaitRefusal(s.client, at(h.IP6, webPort))
		s.awaitRefusal(s.task(h, "web"), at(s.client.IP6, httpsPort))
	}
	awaitCut()
	s.nothingGetsInOrOut()
	s.routesAreKept()
	s.routesAreRenewed()
}

// anEvictedNodePassesNobodyOn removes a worker that does not hear of its removal. The worker keeps
// its rules and its keys, and the only task of admin runs on the manager.
func (s *story) anEvictedNodePassesNobodyOn() {
	s.followTheHint()
	s.clientsGetIn()
	s.w.Pause()
	s.do("node rm --force " + s.w.Name)
	s.await(func() error {
		if out, err := s.client.Run("env", "ECHO_TIMEOUT=1s", bed.EchoPath, "call", "tcp", at(s.w.IP6, adminPort)); err == nil {
			return fmt.Errorf("the evicted node still passes a client on: %s", out)
		}
		return nil
	})
	s.reaches(s.client, "tcp", at(s.m.IP6, adminPort), s.client.IP6)
	s.reaches(s.client, "tcp", at(s.w.IP6, sshPort), s.client.IP6)
}
