package life

import (
	"os/exec"
	"slices"
	"strings"

	"warden/test/bed"
	"warden/test/testcluster"
)

const (
	shop  = "shop"  // the ordinary zone
	vault = "vault" // the guarded zone

	diskSize    = 256 << 20
	metricsPort = "9377"
)

// service is one service of the cluster. All but the database run test/bed/echo.
type service struct {
	name, zone string
	replicas   int    // 0 for a global service
	port       string // published
	hasVolume  bool
	secrets    []string // each value is a number, and each rotation raises it
	passwords  []string // the other secrets
	flags      string   // of `service create`
}

// canMove says whether another node can take over a task.
func (v *service) canMove() bool { return v.replicas > 0 && !v.hasVolume }

var (
	// Redis exits with 0 at SIGTERM, so on-failure must tell a reboot from a finished task.
	db = &service{name: "db", zone: shop, replicas: 1, port: "6379", hasVolume: true, passwords: []string{dbAdmin},
		flags: "--publish 6379:6379 --mount source=db-data,target=/data --secret password --restart-condition on-failure"}
	web = &service{name: "web", zone: shop, replicas: 3, port: "8080", secrets: []string{"session", "daily"}, passwords: []string{dbReader},
		flags: "--publish 8080:80 --secret session --secret reader --secret source=daily,on-change=none " + gentleUpdates}
	// Each task of probe calls web by its name.
	probe = &service{name: "probe", zone: shop, secrets: []string{"daily"}, passwords: []string{made, generated},
		flags: "--mode global --secret source=daily,on-change=none --env ECHO_TIMEOUT=" + callTime.String()}
	pay = &service{name: "pay", zone: vault, replicas: 2, port: "8443", secrets: []string{"card"},
		flags: "--publish 8443:80 --secret card " + gentleUpdates}

	services = []*service{db, web, probe, pay}
)

const (
	gentleUpdates = "--update-order start-first --update-parallelism 0 --update-monitor 1s " +
		"--rollback-order start-first --rollback-parallelism 0 --rollback-monitor 1s"
	dbPassword = "open-sesame"
	// Redis acknowledges a write only after fsync. It never forks, so each of its processes is one
	// task.
	redis = setAdminPassword + ` && exec redis-server --dir /data --appendonly yes --appendfsync always --save "" --set-proc-title no ` +
		`--auto-aof-rewrite-percentage 0 --aclfile /data/users`
)

// build makes the cluster with the programs of the last release. Certificates live for only
// minutes, so that some renewals happen during events.
func (s *story) build() {
	s.t.Helper()
	testcluster.Need(s.t, "redis-server", "redis-cli", "ssh-keygen")
	names := strings.Fields("m1 m2 m3 w1 w2 w3 g1 g2")
	options := []bed.Option{bed.WithPrograms(testcluster.Released(s.t, testcluster.LastRelease)), bed.WithDisk(diskSize),
		bed.WithArgs("--metrics", metricsPort), bed.WithIPv6()}
	for _, h := range s.b.Hosts(names, options...) {
		s.all = append(s.all, &machine{Host: h, zone: map[byte]string{'w': shop, 'g': vault}[h.Name[0]]})
	}
	s.managers, s.workers = s.all[:3], s.all[3:]
	s.client = s.b.Client("client")
	s.client.Programs = s.managers[0].Programs
	s.thief = thief{host: s.b.Host("thief"), revoked: map[string]int{}}
	s.thief.host.Start()
	s.b.Echo(hosts(s.workers)...)

	m := s.managers[0]
	m.Ctl("swarm", "init")
	for _, other := range s.managers[1:] {
		other.token = m.Token("manager")
		other.Join(other.token, m.Host)
	}
	s.keepUnlockKey(m.Ctl("swarm", "update", "--autolock=true", "--cert-expiry", "6m", "--identity-ttl", "6m"))
	m.Ctl("zone", "create", "--quota", "tasks="+itoa(taskQuota), "--egress", "listed",
		"--egress-add", s.client.IP+":"+outsidePort, "--egress-add", s.spareEgress(), shop)
	s.must(s.login(admin, m.Ctl("operator", "invite", admin, "--role", "admin")))
	s.must(s.login(deployer, m.Ctl("operator", "invite", deployer, "--role", "deployer", "--zone", shop)))
	s.setUpSignOn()
	s.do(s.newBackupKey())
	signKey, zoneKey := s.path("signer"), s.path(zoneKeyFile)
	if out, err := exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", signKey).CombinedOutput(); err != nil {
		s.t.Fatalf("ssh-keygen: %v\n%s", err, out)
	}
	s.must(s.as(admin, "zone", "guard", "--guard-dir", s.t.TempDir(), "--sign-key", signKey, "--key-out", zoneKey, vault))
	for _, w := range s.workers {
		s.must(s.join(w, s.mintToken(w)))
	}
	s.b.AwaitReady(m.Host, len(s.all))

	s.must(s.as(deployer, "secret", "create", "--zone", shop, dbAdmin, s.file(dbPassword)))
	for _, zone := range []string{shop, vault} {
		s.must(s.as(operatorOf(zone), "network", "create", "--zone", zone, zone))
	}
	for _, v := range services {
		for _, name := range v.secrets {
			if _, exists := s.newest[name]; !exists {
				s.newest[name] = 0
				s.must(s.as(operatorOf(v.zone), "secret", "create", "--zone", v.zone, name, s.file("0")))
			}
		}
		program := []string{"host", bed.EchoPath, "serve", v.name, "80"}
		if v == db {
			program = []string{"host", "sh", "-c", redis}
		}
		args := []string{"service", "create", "--detach", "--name", v.name, "--zone", v.zone, "--network", v.zone, "--identity"}
		if v.replicas > 0 {
			args = append(args, "--replicas", itoa(v.replicas))
		}
		s.must(s.as(operatorOf(v.zone), slices.Concat(args, strings.Fields(v.flags), program)...))
		if v == db {
			s.createReader()
		}
	}
	s.createApp()
}

func (s *story) must(out string, err error) string {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
	return out
}

// members returns the workers that belong to a zone.
func (s *story) members(zone string) []*machine {
	return filter(s.workers, func(m *machine) bool { return m.zone == zone && !m.isRemoved })
}

func hosts(machines []*machine) (all []*bed.Host) {
	for _, m := range machines {
		all = append(all, m.Host)
	}
	return all
}
