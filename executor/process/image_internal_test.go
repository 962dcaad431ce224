package process

import (
	"reflect"
	"slices"
	"testing"

	"warden"
	"warden/taskspec"
)

// userOf resolves USER[:GROUP] and added groups through the image's passwd and group files. Unknown
// names and IDs outside 0 to 65535 are refused.
func TestUserOf(t *testing.T) {
	const passwd = "root:x:0:0:root:/root:/bin/sh\nbroken\napp:x:100:101::/srv/app:/bin/sh\nnohome:x:7:7:::\nfar:x:70000:0::/:\n"
	const group = "root:x:0:\napp:x:101:\nlogs:x:50:other,app\nssl:x:60:app\n"
	for _, c := range []struct {
		text   string
		groups []string
		want   user
		code   warden.Code
	}{
		{"", nil, user{Home: "/root"}, ""},
		{"app", nil, user{UID: 100, GID: 101, Groups: []uint32{50, 60}, Home: "/srv/app"}, ""},
		{"100", []string{"root", "9"}, user{UID: 100, GID: 101, Groups: []uint32{50, 60, 0, 9}, Home: "/srv/app"}, ""},
		{"app:logs", nil, user{UID: 100, GID: 50, Home: "/srv/app"}, ""},
		{"1234", nil, user{UID: 1234, Home: "/"}, ""},
		{"1234:5", nil, user{UID: 1234, GID: 5, Home: "/"}, ""},
		{"nohome", nil, user{UID: 7, GID: 7, Home: "/"}, ""},
		{"who", nil, user{}, warden.CodeInvalid}, {"app:who", nil, user{}, warden.CodeInvalid}, {"app", []string{"who"}, user{}, warden.CodeInvalid},
		{"far", nil, user{}, warden.CodeInvalid}, {"-1", nil, user{}, warden.CodeInvalid}, {"0:65536", nil, user{}, warden.CodeInvalid},
	} {
		if got, err := userOf(passwd, group, c.text, c.groups); !reflect.DeepEqual(got, c.want) || warden.CodeOf(err) != c.code && err != nil || (err == nil) != (c.code == "") {
			t.Errorf("userOf(%q, %q) = %+v, %v, want %+v, code %q", c.text, c.groups, got, err, c.want, c.code)
		}
	}
}

func TestCommandLine(t *testing.T) {
	img := Unpacked{Entrypoint: []string{"entry"}, Command: []string{"default"}}
	for _, c := range []struct{ entrypoint, command, want []string }{
		{nil, nil, []string{"entry", "default"}},
		{nil, []string{"a"}, []string{"entry", "a"}},
		{[]string{"other"}, nil, []string{"other"}},
		{[]string{"other"}, []string{"a"}, []string{"other", "a"}},
		{[]string{""}, []string{"a"}, []string{"a"}},
		{[]string{""}, nil, nil},
	} {
		if got := (taskspec.Program{Command: c.command, Container: taskspec.Container{Entrypoint: c.entrypoint}}).CommandLine(img.Entrypoint, img.Command); !slices.Equal(got, c.want) {
			t.Errorf("commandLine(%q, %q) = %q, want %q", c.entrypoint, c.command, got, c.want)
		}
	}
}

func TestOverlaid(t *testing.T) {
	if got, want := overlaid([]string{"a", "b", "a", "c"}), []string{"c", "a", "b"}; !slices.Equal(got, want) {
		t.Errorf("overlaid() = %q, want %q", got, want)
	}
}

func TestSysctlPath(t *testing.T) {
	for name, want := range map[string]string{"net.ipv4.conf.eth0/1.forwarding": "net/ipv4/conf/eth0.1/forwarding", "net/ipv4/conf/eth0.1/forwarding": "net/ipv4/conf/eth0.1/forwarding"} {
		if got := sysctlPath(name); got != "/proc/sys/"+want {
			t.Errorf("sysctlPath(%q) = %q", name, got)
		}
	}
}

func TestExposedPorts(t *testing.T) {
	declared := []string{"80", "80/tcp", "53/UDP", "080/tcp", "9/sctp", "0", "65536", "65535", "", "http", "7/icmp", "-1/tcp"}
	if got, want := exposedPorts(declared), []string{"53/udp", "65535/tcp", "80/tcp", "9/sctp"}; !slices.Equal(got, want) {
		t.Errorf("exposedPorts(%q) = %q, want %q", declared, got, want)
	}
}
