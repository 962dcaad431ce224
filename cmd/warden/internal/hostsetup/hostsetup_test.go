package hostsetup

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"warden/advertise"
	"warden/api"
	"warden/cmd/warden/internal/convert"
	"warden/test/leaktest"
	"warden/tokens"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func TestParseTicket(t *testing.T) {
	minted, err := tokens.Mint([32]byte{1})
	if err != nil {
		t.Fatal(err)
	}
	var token string
	_ = minted.Text().Use(func(text []byte) error { token = string(text); return nil })
	const addresses, all, bare = "m1:2377 [fd00::1]:2377", "worker [m1:2377 [fd00::1]:2377] 0 ", " [] 0 false"
	whole := "To add a worker to this swarm, run the following command:\n\n" +
		"    wardenctl swarm join --token " + token + " " + addresses + "\n"
	with := func(old, text string) string { return strings.ReplaceAll(whole, old, text) }
	for _, c := range [][2]string{
		{"\ufeff \r\n", "none"},
		{"\ufeff" + token + "\r\n", bare},
		{whole, all + "false"},
		{"\xff\xfe" + strings.Join(strings.Split(with("\n", "\r\n"), ""), "\x00") + "\x00", all + "false"},
		{with("--token", "--guard 00ff --guard-key FILE --token"), all + "true"},
		{with(addresses, "MANAGER:2377\nat the UDP ports 4000 and 4001."), "worker [] 4000 false"},
		{whole + whole, "refused"},
		{token[:len(token)-1], "refused"},
		{"wardenctl: error: this manager is locked", "refused"},
		{with(addresses, "file:///managers"), "refused"},
		{with(addresses, "m1:2377; true"), "refused"},
		{with(addresses, "m1:2377 --guard 00ff"), "refused"},
	} {
		got := "none"
		if ticket, err := ParseTicket([]byte(c[0])); err != nil && !strings.Contains(err.Error(), strings.Split(token, "-")[4]) {
			got = "refused"
		} else if ticket != nil && ticket.Token.Key() == minted.Key() {
			got = fmt.Sprintf("%s %v %d %t", ticket.Role, ticket.Addresses, uint32(ticket.DataPath), ticket.Guarded)
		}
		if got != c[1] {
			t.Errorf("ParseTicket(%q) = %q, want %q", c[0], got, c[1])
		}
	}
	const limits = "\nThe token 7kq0d2m4x1zz expires at 2027-01-05T12:00:00Z (in about an hour)"
	for tail, want := range map[string]string{
		"":                                  "",
		limits + ".\n":                      "default",
		limits + ", admits 1 node, zone a.": "a",
		limits + ", zone eu-1, only w1.":    "eu-1",
	} {
		if ticket, err := ParseTicket([]byte(whole + tail)); err != nil || ticket.Zone != want {
			t.Errorf("ParseTicket(…%q) = %+v, %v, want the zone %q", tail, ticket, err, want)
		}
	}
}

func TestOwnAddress(t *testing.T) {
	host := advertise.Host{Port: "2377", Interfaces: []advertise.Interface{
		{Name: "eth0", Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}},
		{Name: "eth1", Addrs: []netip.Addr{netip.MustParseAddr("10.0.0.1")}},
	}}
	for _, c := range [][3]string{
		{"0.0.0.0:2377 eth1", "", "10.0.0.1"},
		{"198.51.100.1", "127.0.0.1:2377", "127.0.0.1"}, // The given address is that of a NAT.
		{"0.0.0.0:2377", "", "several addresses"},
	} {
		if got := fmt.Sprint(OwnAddress(host, strings.Fields(c[0]), strings.Fields(c[1]))); !strings.Contains(got, c[2]) {
			t.Errorf("OwnAddress(%q, %q) = %s, want %s", c[0], c[1], got, c[2])
		}
	}
}

func TestNeedsIPv6(t *testing.T) {
	for _, c := range []struct {
		addresses              string
		routes4, routes6, want bool
	}{
		{"10.0.0.1 2001:db8::1", true, true, false},
		{"10.0.0.1 2001:db8::1", false, true, true},
		{"10.0.0.1 fd00::1", false, false, false},
		{"fd00::1 169.254.0.7", false, false, true},
		{"fe80::1", false, false, false},
	} {
		card := advertise.Interface{Name: "eth0"}
		for text := range strings.FieldsSeq(c.addresses) {
			card.Addrs = append(card.Addrs, netip.MustParseAddr(text))
		}
		bridge := advertise.Interface{Name: "docker0", Reach: advertise.Inward, Addrs: []netip.Addr{netip.MustParseAddr("172.17.0.1")}}
		families := &api.HostFamilies{RoutesIpv4: c.routes4, RoutesIpv6: c.routes6}
		if got := NeedsIPv6(advertise.Host{Interfaces: []advertise.Interface{card, bridge}}, families); got != c.want {
			t.Errorf("NeedsIPv6(%s, %v) = %t, want %t", c.addresses, families, got, c.want)
		}
	}
}

func TestMissing(t *testing.T) {
	for _, c := range []struct {
		have      convert.Settings
		isManager bool
		own, want string
		warnings  int
	}{
		{nil, false, "fd00::1", "WARDEN_METRICS=[fd00::1]:9377", 0},
		{nil, false, "192.0.2.1", "WARDEN_METRICS=127.0.0.1:9377", 1},
		{nil, false, "2001:db8::1", "WARDEN_METRICS=127.0.0.1:9377", 1},
		{convert.Settings{Metrics: "", BackupDir: "/srv"}, true, "10.0.0.1", "WARDEN_DOCKER_LISTEN=0.0.0.0:2376", 0},
		{convert.Settings{Metrics: "", "WARDEN_LISTEN": "10.0.0.9:2377"}, true, "10.0.0.9", "WARDEN_BACKUP_DIR=/var/backups/warden", 1},
	} {
		lines, warnings := Missing(c.have, c.isManager, netip.MustParseAddr(c.own), func(at string) bool { return at == "10.0.0.9:2376" })
		if strings.Join(lines, " ") != c.want || len(warnings) != c.warnings {
			t.Errorf("Missing(%v, %s) = %q, %q; want %q and %d warnings", c.have, c.own, lines, warnings, c.want, c.warnings)
		}
	}
}

func TestIsStale(t *testing.T) {
	variables, flags := OfProcess("WARDEN_METRICS=9377\x00WARDEN_HOSTNAME=a b\x00", "warden\x00run\x00--log-level\x00info\x00--crl=80\x00")
	for line, want := range map[string]bool{
		"METRICS=9377": false, "METRICS=": true, "BACKUP_DIR=/srv": true, "LOG_LEVEL=debug": false, "CRL=81": false, `HOSTNAME=a\ b`: false,
	} {
		name, value, _ := strings.Cut("WARDEN_"+line, "=")
		if got := IsStale(convert.Settings{name: value}, variables, flags); got != want {
			t.Errorf("IsStale(%s) = %t, want %t", line, got, want)
		}
	}
}
