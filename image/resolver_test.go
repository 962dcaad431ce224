package image_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/miekg/dns"
	"golang.org/x/sys/unix"

	"warden/image"
)

// childNames runs in a network of its own. It takes the files hosts and resolv.conf from the folder
// args[1], and prints at which address it finds each of the registries that follow.
func childNames() {
	for _, file := range []string{"hosts", "resolv.conf"} {
		check(unix.Mount(filepath.Join(os.Args[1], file), "/etc/"+file, "", unix.MS_BIND, ""))
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	check(err)
	lo, _ := unix.NewIfreq("lo")
	lo.SetUint16(unix.IFF_UP)
	check(unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, lo))

	zone := map[string]string{"a.example.com.": "127.0.1.1", "a.example.com.corp.test.": "127.0.1.2", "b.example.com.corp.test.": "127.0.1.3",
		"listed.example.com.": "127.0.1.4", "long.example.com.": "127.0.1.5"}
	answer := dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) {
		switch ask, r := q.Question[0], new(dns.Msg).SetReply(q); {
		case zone[ask.Name] == "":
			w.WriteMsg(r.SetRcode(q, dns.RcodeNameError))
		default:
			r.RecursionAvailable, r.Truncated = true, strings.HasPrefix(ask.Name, "long") && w.LocalAddr().Network() == "udp"
			if a, _ := dns.NewRR(ask.Name + " A " + zone[ask.Name]); ask.Qtype == dns.TypeA && !r.Truncated {
				r.Answer = []dns.RR{a}
			}
			w.WriteMsg(r)
		}
	})
	udp, err := net.ListenPacket("udp", "127.0.0.53:53")
	check(err)
	tcp, err := net.Listen("tcp", ":53")
	check(err)
	silent, err := net.ListenPacket("udp", "127.0.0.54:53")
	check(err)
	defer silent.Close()
	go dns.ActivateAndServe(nil, udp, answer)
	go dns.ActivateAndServe(tcp, nil, answer)

	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"manifests":[{"platform":{"os":"at","architecture":"%s"}}]}`, r.Context().Value(http.LocalAddrContextKey))
	}))
	s.Listener, err = net.Listen("tcp4", ":443")
	check(err)
	s.StartTLS()
	for _, host := range os.Args[2:] {
		_, at, err := image.Resolve(context.Background(), host+".example.com/app", login())
		fmt.Println(host, at, err)
	}
}

// A download process has no files, and still follows the host's settings for names.
func TestHostNames(t *testing.T) {
	t.Parallel()
	needRoot(t)
	const hosts = "# 127.0.2.9 a.example.com\n::1 listed.example.com\n127.0.2.1 other Listed.example.com # b.example.com\n"
	const usual = "nameserver 127.0.0.53\nsearch none.test corp.test\n"
	for conf, wants := range map[string][]string{
		usual: {"a [at/127.0.1.1:", "b [at/127.0.1.3:", "listed [at/127.0.2.1:", "long [at/127.0.1.5:",
			"none [] asking registry none.example.com: its host name does not resolve: no such host"},
		usual + "options edns0 ndots:5\n":                                           {"a [at/127.0.1.2:"},
		"nameserver 127.0.0.55\noptions use-vc\n":                                   {"a [at/127.0.1.1:"},
		"nameserver 127.0.0.55\nnameserver 127.0.0.54\noptions timeout:1\n" + usual: {"a [at/127.0.1.1:"},
	} {
		dir := t.TempDir()
		for file, text := range map[string]string{"hosts": hosts, "resolv.conf": conf} {
			if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		cmd := child(t, "names", dir)
		for _, want := range wants {
			cmd.Args = append(cmd.Args, strings.Fields(want)[0])
		}
		cmd.Env = append(cmd.Env, image.OwnNetworkVariable+"=1", "NO_PROXY=*")
		cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET}
		out, err := cmd.Output()
		for _, want := range wants {
			if err != nil || !strings.Contains(string(out), want) {
				t.Errorf("with resolv.conf %q: %v\n%swant %q", conf, err, out, want)
			}
		}
	}
}
