package services

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerview"
	"warden/servicespec"
)

// portsText returns ports as one text: "80>8080/tcp ingress", with further zones at the end.
func portsText(ports []*api.PortConfig) string {
	var out []string
	for _, p := range ports {
		out = append(out, strings.Join(append([]string{fmt.Sprintf("%d>%d/%s", p.GetPublished(), p.GetTarget(), p.GetProtocol().Word()),
			p.GetMode().Word()}, p.GetZones()...), " "))
	}
	return strings.Join(out, ", ")
}

func TestParsePublish(t *testing.T) {
	for text, want := range map[string]string{
		"80:8080": "80>8080/tcp ingress", "53:53/udp": "53>53/udp ingress", "8080": "0>8080/tcp ingress", "8080/TCP": "0>8080/tcp ingress",
		"0.0.0.0:80:80": "80>80/tcp ingress",
		"80-81:90-91":   "80>90/tcp ingress, 81>91/tcp ingress", "8000-8001:80": "8000>80/tcp ingress, 8001>80/tcp ingress",
		"90-91/udp":                "0>90/udp ingress, 0>91/udp ingress",
		"published=80,target=8080": "80>8080/tcp ingress", "target=53,protocol=udp,mode=host,published=53": "53>53/udp host",
		"Target=80,zone=pci,zone=dmz,zone=pci": "0>80/tcp ingress dmz pci",
		"published=8000-8001,target=80-81":     "8000>80/tcp ingress, 8001>81/tcp ingress",
	} {
		if ports, err := parsePublish(text); err != nil || portsText(ports) != want {
			t.Errorf("parsePublish(%q) = %s, %v, want %s", text, portsText(ports), err, want)
		}
	}
	for text, want := range map[string]string{
		"": "is not a port", "0": "port 0 is not between 1 and 65535", "70000": "port 70000", "0:80": "port 0", "80:0": "port 0",
		"99999999999999999999": "not between",
		"80:80:80":             "is not [PUBLISHED:]TARGET", "127.0.0.1:80:80": "you cannot choose one", "[::1]:80:80": "you cannot choose one",
		":80": "no published port", "80:": "is not a port",
		"80/sctp": "SCTP", "80/": "want tcp or udp", "80/tcp/udp": "want tcp or udp", "-1": "is not a port", "+80": "is not a port",
		" 80": "is not a port", "８０": "is not a port",
		"80-82:80-81": "80-82 has 3 ports, but 80-81 has 2", "82-80": "ends before", "80\r": "line break", "80:80\n": "line break",
		"http":                      `"http" is not a port`,
		strings.Repeat("8", 10_000): "…", strings.Repeat("x", 10_000): "…",
		"published=80": "target=PORT is missing", "target=80,target=81": "target is given twice", "target=": "is not KEY=VALUE",
		"target=80,": "is not KEY=VALUE", "target=80,mode=swarm": "want ingress or host",
		"target=80,host_ip=127.0.0.1": "you cannot choose one", "target=80,name=web": "is not one of published", "target=0": "port 0",
		"target=80,published=0": "port 0", "target=80,protocol=sctp": "SCTP",
	} {
		if ports, err := parsePublish(text); err == nil || !strings.Contains(err.Error(), want) || len(err.Error()) > 300 {
			t.Errorf("parsePublish(%.40q) = %s, %v, want %q", text, portsText(ports), err, want)
		}
	}
}

func TestParsePortsRefusesDoubles(t *testing.T) {
	for _, c := range []struct {
		texts []string
		want  string
	}{
		{[]string{"80:80", "80:81"}, "port 80/tcp is published twice"}, {[]string{"80:80", "80:80/udp"}, ""},
		{[]string{"80:80", "81:80", "80"}, ""},
		{[]string{"80-85:90-95", "83:1"}, "port 83/tcp"}, {[]string{"80", "target=80"}, "without a published port"},
		{[]string{"80", "80:1"}, ""},
	} {
		if _, err := parsePorts(c.texts); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("parsePorts(%q) = %v, want %q", c.texts, err, c.want)
		}
	}
}

func TestParseNetwork(t *testing.T) {
	for text, want := range map[string]string{
		"backend": "NETWORK_MODE_OWN backend []", "name=backend,alias=db,alias=sql,alias=db": "NETWORK_MODE_OWN backend [db sql]",
		"name=backend": "NETWORK_MODE_OWN backend []",
		"host":         "NETWORK_MODE_HOST  []", "none": "NETWORK_MODE_NONE  []", "bridge": "NETWORK_MODE_OWN  []",
		"name=host": "NETWORK_MODE_HOST  []",
	} {
		mode, n, err := parseNetwork(text)
		if got := fmt.Sprint(mode, " ", n.GetNetworkName(), " ", n.GetAliases()); err != nil || got != want {
			t.Errorf("parseNetwork(%q) = %s, %v, want %s", text, got, err, want)
		}
	}
	for text, want := range map[string]string{
		"": "not a valid name", "Back-": "not a valid name", "a b": "not a valid name", "backend\r": "not a valid name",
		strings.Repeat("a", 10_000): "not a valid name", "ネット": "not a valid name",
		"ingress": "--publish", "name=host,alias=a": "no aliases", "alias=a": "name=NETWORK is missing", "name=a,name=b": "twice",
		"name=a,ip=10.0.0.1":    "from its node",
		"name=a,driver-opt=x=y": "not supported", "name=a,b": "KEY=VALUE", "name=a,colour=red": "not one of name, alias",
	} {
		if _, n, err := parseNetwork(text); err == nil || !strings.Contains(err.Error(), want) || len(err.Error()) > 300 {
			t.Errorf("parseNetwork(%.40q) = %v, %v, want %q", text, n, err, want)
		}
	}
}

// TestConnect tells how flags change the network of a service. "host …" is one with the image
// "host"; a field that is absent is "-".
func TestConnect(t *testing.T) {
	show := func(spec *api.ServiceSpec) string {
		n := spec.GetTask().GetNetwork()
		if n == nil {
			return "-" + portsText(spec.GetPorts())
		}
		text := strings.ToLower(strings.TrimPrefix(n.GetMode().String(), "NETWORK_MODE_"))
		for _, a := range n.GetNetworks() {
			text += " " + strings.Join(append([]string{a.GetNetworkName()}, a.GetAliases()...), "=")
		}
		return strings.TrimSpace(text + " " + portsText(spec.GetPorts()))
	}
	for _, c := range []struct{ image, create, update, want string }{
		{"host", "", "", "host"},
		{"nginx", "", "", "own"},
		{"host", "--network a", "", "own a"},
		{"host", "-p 80:80", "", "own 80>80/tcp ingress"},
		{"nginx", "--network host", "", "host"},
		{"host", "--network none", "", "none"},
		{"host", "--network bridge", "", "own"},
		{"host", "", "--env-add A=B", "host"},
		{"host", "", "--publish-add 80:80", "own 80>80/tcp ingress"},
		{"host", "", "--network-add a", "own a"},
		{"host", "", "--network-rm host", "own"},
		{"host", "--network a --network b", "--network-rm a --network-add name=b,alias=x --network-add c", "own b=x c"},
		{"nginx", "-p 80:80 -p 81:80 -p 53:53/udp", "--publish-rm 80", "own 53>53/udp ingress"},
		{"nginx", "-p 80:80 -p 81:80", "--publish-rm 81:80", "own 80>80/tcp ingress"},
		{"nginx", "-p 80:80", "--publish-add 80:8080", "own 80>8080/tcp ingress"},
		{"nginx", "-p 80", "--publish-add 80 --publish-add published=1,target=2,zone=pci", "own 0>80/tcp ingress, 1>2/tcp ingress pci"},
		{"nginx", "-p 7 -p 8", "--publish-rm 30007:7 --publish-rm 30008:8", "own 0>8/tcp ingress"},
		{"nginx", "old", "--env-add A=B", "-"},
		{"nginx", "old", "--endpoint-mode dnsrr --publish-rm 80", "-"},
		{"nginx", "old", "--publish-add 80:80", "own 80>80/tcp ingress"},
		{"host", "old", "--endpoint-mode dnsrr --network-rm a", "-"},
		{"host", "old", "--network-rm host", "own"},
		{"host", "old", "--network-add host", "host"},
	} {
		spec := emptyService()
		spec.Task.Image = c.image
		change := func(create bool, words string) {
			run := &cli.Run{}
			cmd := updateCommand(run)
			if create {
				cmd = createCommand(run)
			}
			cmd.ResetFlags()
			u := newServiceChange(run, cmd, create)
			if err := cmd.Flags().Parse(strings.Fields(words)); err != nil {
				t.Fatal(err)
			}
			if err := u.checkNetwork(); err != nil {
				t.Fatal(err)
			}
			// chosen by the cluster
			u.network.has = []*api.PortConfig{{Protocol: api.Protocol_PROTOCOL_TCP, Target: 7, Published: 30007}}
			opt := servicespec.Options{}
			if !create {
				opt.Current = api.Clone(spec)
			}
			u.connect(spec)
			var err error
			if spec, _, err = servicespec.Complete(t.Context(), spec, opt); err != nil {
				t.Fatal(err)
			}
		}
		if c.create != "old" {
			change(true, c.create)
		}
		if c.update != "" {
			change(false, c.update)
		}
		if got := show(spec); got != c.want {
			t.Errorf("image %s, create %q, update %q: %s, want %s", c.image, c.create, c.update, got, c.want)
		}
	}
}

func TestPrettyShowsRangesOfPorts(t *testing.T) {
	ports, err := parsePorts([]string{"21:21", "1000-1099:2000-2099", "1100-1199:80", "1200-1201:80/udp"})
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	if err := ui.WriteObjects(&out, []dockerview.Object{dockerview.Service(&api.Service{Ports: ports}, &api.Rollout{})}, ui.PrettyFormat,
		ui.ServiceFacts...); err != nil {
		t.Fatal(err)
	}
	var got []string
	for line := range strings.Lines(out.String()) {
		if _, value, ok := strings.Cut(line, "Port:"); ok {
			got = append(got, strings.TrimSpace(value))
		}
	}
	if want := "21 21 1000-1099 2000-2099 1100-1199 80 1200-1201 80"; strings.Join(got, " ") != want {
		t.Errorf("inspect --pretty shows the published and target ports %q, want %q", got, want)
	}
}
