package ipv6

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"warden/test/bed"
	"warden/test/leaktest"
	"warden/test/testcluster"
)

func TestMain(m *testing.M) { bed.Main(); leaktest.Main(m) }

// limit is how long the story waits for something that takes seconds on a real host.
const limit = 2 * time.Minute

// patience is how long the client and the tasks wait for one answer on a busy machine.
const patience = 30 * time.Second

// The client imitates these hosts.
const (
	legacyName          = "legacy.example"
	legacyIPv4          = "192.0.2.99"
	behindNAT64         = "64:ff9b::c000:263" // legacyIPv4
	private             = "fd12:3456::5"
	metadata            = "fd00:ec2::254"
	metadataBehindNAT64 = "64:ff9b::a9fe:a9fe"
)

// The ports of the cluster's services, and of the programs beside them.
const (
	webPort      = 80 // web has a task on each node
	onlyIPv4Port = 81 // admin has one task, on the manager. Here it listens on 0.0.0.0
	adminPort    = 82 // here it listens on [::]
	hostModePort = 83 // the same, with mode=host
	sshPort      = 22 // of the hosts and of the client
	httpsPort    = 443
)

// story is a cluster of two hosts without IPv4, which both run tasks.
type story struct {
	t            *testing.T
	bed          *bed.Bed
	m, w, client *bed.Host
	hosts        []*bed.Host
	program      []string // the image and the path of echo
	stopNetworkd func()
	lifetime     time.Duration // of the last advertised route
}

func newStory(t *testing.T, onDocker bool) *story {
	b := bed.New(t)
	s := &story{t: t, bed: b, client: b.Client("client"), program: []string{"host", bed.EchoPath}}
	options := []bed.Option{bed.WithOnlyIPv6()}
	if onDocker {
		options = append(options, bed.WithEngine())
	}
	s.m, s.w = b.Host("m1", options...), b.Host("w1", options...)
	s.hosts = []*bed.Host{s.m, s.w}
	echo := b.Echo(s.m, s.w, s.client)
	s.client.Patience(patience)
	s.client.Imitate(behindNAT64, private, metadata, metadataBehindNAT64)
	s.client.Serve("outside", strconv.Itoa(httpsPort), strconv.Itoa(sshPort))
	s.serveDNS64()
	s.stopNetworkd = s.w.StartNetworkd()
	s.routesAreRenewed()
	for _, h := range s.hosts {
		h.Serve("sshd", strconv.Itoa(sshPort))
		h.Start()
	}
	if onDocker {
		const image = "127.0.0.1:5999/warden-bed-echo:1"
		s.m.Import(image, echo)
		s.w.Import(image, echo)
		s.program = []string{image, "/echo"}
	}

	s.m.Ctl("swarm", "init", "--availability", "active")
	s.w.Join(s.m.Token("worker"), s.m)
	s.do("network create front")
	s.do("network create --internal back")
	s.create("web", "--mode global --network front -p 80:80 -p 80:80/udp --update-order start-first --update-monitor 1s", "80")
	s.create("admin", "--constraint node.hostname==m1 --network front -p 81:80 -p 82:90 -p mode=host,published=83,target=90", "0.0.0.0:80", "90")
	s.create("db", "--constraint node.hostname==w1 --network back", "80")
	for name, tasks := range map[string]int{"web": 2, "admin": 1, "db": 1} {
		s.await(func() error {
			if n := len(s.m.Servers(name)) + len(s.w.Servers(name)); n != tasks {
				return fmt.Errorf("%d tasks of %s serve, want %d", n, name, tasks)
			}
			return nil
		})
		testcluster.AwaitRunning(t, s.m, name, tasks)
	}
	return s
}

// serveDNS64 gives the hosts a resolver that knows one name. That name has only an IPv4 address, so
// the resolver makes up an address behind NAT64.
func (s *story) serveDNS64() {
	conn, err := s.client.ListenUDP(s.client.At(bed.IPv6, 53))
	if err != nil {
		s.t.Fatal(err)
	}
	started := make(chan struct{})
	server := &dns.Server{PacketConn: conn, Handler: dns.HandlerFunc(answerDNS64), NotifyStartedFunc: func() { close(started) }}
	go server.ActivateAndServe() // ends with the test
	<-started
	s.t.Cleanup(func() { _ = server.Shutdown() })

	file := filepath.Join(s.bed.Dir, "resolv.conf")
	if err := os.WriteFile(file, []byte("nameserver "+s.client.IP6+"\n"), 0o644); err != nil {
		s.t.Fatal(err)
	}
	for _, h := range s.hosts {
		s.run(h, "mount", "--no-mtab", "--bind", file, "/etc/resolv.conf")
	}
}

func answerDNS64(w dns.ResponseWriter, query *dns.Msg) {
	reply, q := new(dns.Msg).SetReply(query), query.Question[0]
	reply.RecursionAvailable = true
	header := dns.RR_Header{Name: q.Name, Rrtype: q.Qtype, Class: dns.ClassINET}
	switch {
	case !strings.EqualFold(q.Name, legacyName+"."):
		reply.Rcode = dns.RcodeNameError
	case q.Qtype == dns.TypeA:
		reply.Answer = []dns.RR{&dns.A{Hdr: header, A: net.ParseIP(legacyIPv4)}}
	case q.Qtype == dns.TypeAAAA:
		reply.Answer = []dns.RR{&dns.AAAA{Hdr: header, AAAA: net.ParseIP(behindNAT64)}}
	}
	_ = w.WriteMsg(reply) // The caller asks again.
}

func (s *story) create(name, flags string, ports ...string) {
	s.t.Helper()
	create := strings.Fields("service create --detach --env GOMAXPROCS=1 --env ECHO_TIMEOUT=" + patience.String() + " --name " + name + " " + flags)
	s.m.Ctl(slices.Concat(create, s.program, []string{"serve", name}, ports)...)
}

// do runs a command of wardenctl on the manager.
func (s *story) do(command string) string {
	s.t.Helper()
	return s.m.CtlFor(3*limit, strings.Fields(command)...)
}

func (s *story) run(h *bed.Host, argv ...string) string {
	s.t.Helper()
	out, err := h.Run(argv...)
	if err != nil {
		s.t.Fatalf("%s: %v", h.Name, err)
	}
	return out
}

func (s *story) await(ask func() error) {
	s.t.Helper()
	testcluster.Await(s.t, limit, ask)
}

// task returns the task of a service on a host.
func (s *story) task(h *bed.Host, service string) (task *bed.Server) {
	s.t.Helper()
	s.await(func() error {
		all := h.Servers(service)
		if len(all) != 1 {
			return fmt.Errorf("%s runs %d tasks of %s, want one", h.Name, len(all), service)
		}
		task = all[0]
		return nil
	})
	return task
}

// caller is a host or a task.
type caller interface {
	Call(network, address string) (bed.Answer, error)
}

func at(ip string, port int) string { return net.JoinHostPort(ip, strconv.Itoa(port)) }

// reaches waits until a server answers, and wants it to see the caller at the address as.
func (s *story) reaches(from caller, network, address, as string) (a bed.Answer) {
	s.t.Helper()
	s.await(func() (err error) {
		a, err = from.Call(network, address)
		return err
	})
	if a.Caller != as {
		s.t.Errorf("%s %s sees the caller as %s, want %s", network, address, a.Caller, as)
	}
	return a
}

// refusal returns nil if a TCP connection is reset, or if the caller has no address or route for
// it. Neither failure makes the caller wait.
func refusal(from caller, address string) error {
	a, err := from.Call("tcp", address)
	if err == nil || !refusedAtOnce.MatchString(err.Error()) {
		return fmt.Errorf("Call(%s) = %+v, %v, want a refusal", address, a, err)
	}
	return nil
}

var refusedAtOnce = regexp.MustCompile(`connect: (connection refused|network is unreachable|cannot assign requested address)`)

func (s *story) isRefused(from caller, addresses ...string) {
	s.t.Helper()
	for _, address := range addresses {
		if err := refusal(from, address); err != nil {
			s.t.Error(err)
		}
	}
}

func (s *story) awaitRefusal(from caller, address string) {
	s.t.Helper()
	s.await(func() error { return refusal(from, address) })
}

var advertisedRoute = regexp.MustCompile(`proto ra .*expires (\d+)sec`)

// hasRoute returns an error unless the host has the default route of the last advertisement.
func (s *story) hasRoute(h *bed.Host) error {
	routes := s.run(h, "ip", "-6", "route", "show", "default")
	if found := advertisedRoute.FindStringSubmatch(routes); found != nil {
		if left, _ := time.ParseDuration(found[1] + "s"); left > s.lifetime-lifetimeStep {
			return nil
		}
	}
	return fmt.Errorf("the default routes of %s = %q, want one that was advertised for %s", h.Name, routes, s.lifetime)
}

// lifetimeStep is how much longer each advertised route lives than the one before.
const lifetimeStep = 30 * time.Minute

func (s *story) routesAreKept() {
	s.t.Helper()
	for _, h := range s.hosts {
		if err := s.hasRoute(h); err != nil {
			s.t.Fatal(err)
		}
	}
}

// routesAreRenewed advertises a longer route until both hosts have it.
func (s *story) routesAreRenewed() {
	s.t.Helper()
	s.lifetime += lifetimeStep
	for _, h := range s.hosts {
		s.await(func() error {
			s.bed.Advertise(s.lifetime)
			return s.hasRoute(h)
		})
	}
}
