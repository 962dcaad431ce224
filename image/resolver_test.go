package image_test

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/vishvananda/netlink"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"warden"
	"warden/image"
	"warden/test/wire"
)

var nameFiles = []string{"hosts", "resolv.conf", "nsswitch.conf"}

// childNames runs in a network of its own. It takes nameFiles from the folder args[1], and prints
// at which address it finds each of the registries from args[3] on. args[2] says who looks them up:
// "confined", or "net" for package net.
func childNames() {
	for _, file := range nameFiles {
		check(unix.Mount(filepath.Join(os.Args[1], file), "/etc/"+file, "", unix.MS_BIND, ""))
	}
	check(unix.Sethostname([]byte("node.home.test")))
	addDevices()
	serveNames()
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"manifests":[{"platform":{"os":"at","architecture":"%s"}}]}`,
			strings.ReplaceAll(r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr).IP.String(), ":", "."))
	}))
	var err error
	s.Listener, err = net.Listen("tcp", ":443")
	check(err)
	s.StartTLS()
	proxy, err := net.Listen("tcp", ":3128")
	check(err)
	go http.Serve(proxy, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	if os.Args[2] == "net" {
		image.InProcess()
	}
	for _, host := range os.Args[3:] {
		// Without the race of the two families, a silent address would take 15 seconds.
		ctx, cancel := context.WithTimeout(context.Background(), 14*time.Second)
		_, at, err := image.Resolve(ctx, host+".example.com/app", login())
		fmt.Println(host, at, err)
		cancel()
	}
}

// addDevices gives eth0 the addresses fe80::53 and 2001:db8::1. Its neighbour 2001:db8::2 is
// silent.
func addDevices() {
	check(netlink.LinkAdd(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "eth0"}, PeerName: "eth1"}))
	var eth0 netlink.Link
	for _, name := range []string{"lo", "eth1", "eth0"} {
		link, err := netlink.LinkByName(name)
		check(err)
		check(netlink.LinkSetUp(link))
		eth0 = link
	}
	for _, text := range []string{"fe80::53/64", "2001:db8::1/64"} {
		address, _ := netlink.ParseAddr(text)
		check(wire.AddIPv6(eth0, address))
	}
	check(netlink.NeighAdd(&netlink.Neigh{LinkIndex: eth0.Attrs().Index, State: netlink.NUD_PERMANENT, IP: net.ParseIP("2001:db8::2"),
		HardwareAddr: net.HardwareAddr{2, 0, 0, 0, 0, 2}}))
}

func answerName(w dns.ResponseWriter, q *dns.Msg) {
	zone := map[string]string{"a": "127.0.1.1", "a.corp.test": "127.0.1.2", "b.corp.test": "127.0.1.3", "listed": "127.0.1.4",
		"long": "127.0.1.5", "c.home.test": "127.0.1.6", "six": "2001:db8::1", "both": "127.0.1.7 2001:db8::1", "half": "127.0.1.8 2001:db8::2"}
	ask, r := q.Question[0], new(dns.Msg).SetReply(q)
	addresses := zone[strings.TrimSuffix(strings.Replace(ask.Name, ".example.com", "", 1), ".")]
	r.RecursionAvailable, r.Truncated = true, strings.HasPrefix(ask.Name, "long") && w.LocalAddr().Network() == "udp"
	for address := range strings.FieldsSeq(addresses) {
		if strings.Contains(address, ":") == (ask.Qtype == dns.TypeAAAA) && !r.Truncated {
			record, _ := dns.NewRR(ask.Name + " " + dns.TypeToString[ask.Qtype] + " " + address)
			r.Answer = append(r.Answer, record)
		}
	}
	if addresses == "" {
		r.Rcode = dns.RcodeNameError
	}
	w.WriteMsg(r)
}

// serveNames starts a good server on TCP, and one server for each behaviour on UDP.
func serveNames() {
	fail := func(w dns.ResponseWriter, q *dns.Msg) { w.WriteMsg(new(dns.Msg).SetRcode(q, dns.RcodeServerFailure)) }
	delay := func(d time.Duration) { warden.Sleep(context.Background(), d) }
	var open atomic.Int32
	for address, handler := range map[string]dns.HandlerFunc{
		"127.0.0.53": answerName, "fe80::53%eth0": answerName, "::1": answerName,
		"127.0.0.54": func(dns.ResponseWriter, *dns.Msg) {},
		"127.0.0.56": fail,
		// denies IPv6 at once, and then fails for IPv4
		"127.0.0.57": func(w dns.ResponseWriter, q *dns.Msg) {
			if q.Question[0].Qtype == dns.TypeAAAA {
				answerName(w, q)
				return
			}
			fail(w, q)
		},
		"127.0.0.58": func(w dns.ResponseWriter, q *dns.Msg) { // is slower than the default timeout
			delay(5200 * time.Millisecond)
			answerName(w, q)
		},
		// stays broken once it gets two questions at once
		"127.0.0.59": func(w dns.ResponseWriter, q *dns.Msg) {
			open.Add(1)
			if delay(50 * time.Millisecond); !open.CompareAndSwap(1, 0) {
				fail(w, q)
				return
			}
			answerName(w, q)
		},
	} {
		udp, err := net.ListenPacket("udp", net.JoinHostPort(address, "53"))
		check(err)
		go dns.ActivateAndServe(nil, udp, handler)
	}
	tcp, err := net.Listen("tcp", ":53")
	check(err)
	go dns.ActivateAndServe(tcp, nil, dns.HandlerFunc(answerName))
}

// A download process has no files, and still finds a host where package net finds it.
func TestHostNames(t *testing.T) {
	t.Parallel()
	needRoot(t)
	const hosts = `# 127.0.2.9 a.example.com
127.0.2.1 other Listed.example.com # b.example.com
127.0.2.2 only.example.com sorted.example.com
2001:db8::1 sorted.example.com
2001:db8::2 raced.example.com
127.0.2.3 raced.example.com
fe80::53%eth0 near.example.com proxy
`
	const server, none = "nameserver 127.0.0.53\n", " [] asking registry none.example.com: its host name does not resolve: "
	const usual, a = server + "search none.test corp.test\n", "a [at/127.0.1.1]"
	var cases errgroup.Group
	cases.SetLimit(8) // Most of their time is spent waiting.
	for _, c := range []struct{ conf, nsswitch, proxy, wants string }{
		{conf: "nameserver 127.0.0.58\noptions timeout:12\n", wants: a},
		{conf: usual, wants: a + "; b [at/127.0.1.3]; long [at/127.0.1.5]; none" + none + "no such host"},
		{conf: usual, wants: "six [at/2001.db8..1]; both [at/2001.db8..1]; half [at/127.0.1.8]"},
		{conf: usual, wants: "listed [at/127.0.2.1]; sorted [at/2001.db8..1]; raced [at/127.0.2.3]; near [at/fe80..53]"},
		{conf: "nameserver fe80::53%eth0\n", wants: a + "; long [at/127.0.1.5]"},
		{conf: "", wants: a + "; c [at/127.0.1.6]"},
		{conf: usual + "options edns0 rotate trust-ad ndots:5\n", wants: "a [at/127.0.1.2]"},
		{conf: usual + "search .\n", wants: "b [] asking; c [at/127.0.1.6]"},
		{conf: usual + "search\n", wants: "b [] asking"},
		{conf: usual + "domain none.test corp.test\n", wants: "b [] asking"},
		{conf: "nameserver 127.0.0.55\noptions use-vc\n", wants: a},
		{conf: "nameserver 127.0.0.55\noptions tcp\n", wants: a},
		{conf: "nameserver 127.0.0.55\nnameserver 127.0.0.54\noptions timeout:1\n" + server, wants: a},
		{conf: "nameserver 127.0.0.56\n", wants: "none" + none + "server misbehaving"},
		{conf: "nameserver 127.0.0.57\n" + server, wants: a},
		{conf: "nameserver 127.0.0.59\noptions single-request\n", wants: a},
		{conf: usual, nsswitch: "hosts: dns files", wants: "listed [at/127.0.1.4]; only [at/127.0.2.2]"},
		{conf: usual, nsswitch: "hosts: files # dns", wants: "listed [at/127.0.2.1]; a [] asking"},
		{conf: usual, nsswitch: "passwd: files\nhosts: dns", wants: a + "; only [] asking"},
		{conf: usual, nsswitch: "hosts: files resolve", wants: a},
		{conf: usual, nsswitch: "hosts: resolve [!UNAVAIL=return] files dns", wants: a + "; listed [at/127.0.2.1]"},
		{proxy: "[fe80::53%25eth0]", wants: "a [] asking registry a.example.com: the proxy [fe80::53%eth0]:3128 forbids"},
		{proxy: "proxy", wants: "a [] asking registry a.example.com: the proxy proxy:3128 forbids"},
	} {
		dir := t.TempDir()
		for i, text := range []string{hosts, c.conf, c.nsswitch + "\n"} {
			if err := os.WriteFile(filepath.Join(dir, nameFiles[i]), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		for _, who := range []string{"net", "confined"} {
			cmd := child(t, "names", dir, who)
			for want := range strings.SplitSeq(c.wants, "; ") {
				cmd.Args = append(cmd.Args, strings.Fields(want)[0])
			}
			cmd.Env = append(cmd.Env, image.OwnNetworkVariable+"=1", "GODEBUG=netdns=go", "NO_PROXY=*")
			if c.proxy != "" {
				cmd.Env = append(cmd.Env, "NO_PROXY=none", "HTTPS_PROXY=http://"+c.proxy+":3128")
			}
			cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET | syscall.CLONE_NEWUTS}
			cases.Go(func() error {
				out, err := cmd.Output()
				for want := range strings.SplitSeq(c.wants, "; ") {
					if err != nil || !strings.Contains(string(out), want) {
						t.Errorf("%s with %q, %q: %v\n%swant %q", who, cmp.Or(c.conf, c.proxy), c.nsswitch, err, out, want)
					}
				}
				return nil
			})
		}
	}
	cases.Wait()
}
