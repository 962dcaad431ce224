package discovery

import (
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"warden"
	"warden/test/backend"
	"warden/test/testca"
	"warden/test/testcluster"
)

// certificates returns the folders of a server at the address and of its client.
func certificates(t *testing.T, address string) (server, client string) {
	root := testca.New(t, "root")
	ip, _, _ := net.SplitHostPort(address)
	// etcd's gateway refuses a client's certificate with a common name, and is itself a client.
	return root.Issue("", testca.Server(ip), func(c *x509.Certificate) { c.ExtKeyUsage = append(c.ExtKeyUsage, x509.ExtKeyUsageClientAuth) }).Folder(root),
		root.Issue("").Folder(root)
}

// wantTLS checks that the source works with the client's files, and not with less.
func wantTLS(t *testing.T, url string, e env, caFile, certFile, keyFile, client string) {
	t.Helper()
	e[caFile], e[certFile], e[keyFile] = client+"/ca.pem", client+"/cert.pem", client+"/key.pem"
	s := source(t, url, e)
	keep(t, s, "m", "192.0.2.1:1")
	wantAddresses(t, s, "192.0.2.1:1")
	for name, changes := range map[string]env{"another CA": {caFile: write(t, string(testca.New(t, "other").CertPEM()))}, "no certificate": {certFile: "", keyFile: ""}} {
		changed := must(Parse(url, func(name string) string {
			if value, ok := changes[name]; ok {
				return value
			}
			return e[name]
		}))
		if got, err := changed.Find(t.Context()); err == nil {
			t.Errorf("Find with %s = %q, want an error", name, got)
		}
	}
}

// The etcd back end passes the conformance suite against a real server, as a user who may access
// only one prefix.
func TestEtcd(t *testing.T) {
	t.Parallel()
	plain, secure := testcluster.Address(12379), testcluster.Address(12379)
	server, client := certificates(t, secure)
	backend.Etcd(t, "http://"+plain+",https://"+secure, "--bcrypt-cost", "4",
		"--cert-file", server+"/cert.pem", "--key-file", server+"/key.pem", "--trusted-ca-file", server+"/ca.pem", "--client-cert-auth")
	root := source(t, "etcd://"+plain, env{"ETCDCTL_USER": "root:r00t"})
	awaitAddresses(t, root) // A user does no harm while authentication is off.
	admin := func(t *testing.T, path string, request object) {
		t.Helper()
		if err := root.backend.(*etcd).post(t.Context(), path, request, nil); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
	}
	admin(t, "auth/user/add", object{"name": "root", "password": "r00t"})
	admin(t, "auth/user/grant", object{"user": "root", "role": "root"})
	admin(t, "auth/user/add", object{"name": "warden", "password": "pass:word"})
	admin(t, "auth/role/add", object{"name": "warden"})
	admin(t, "auth/role/grant", object{"name": "warden", "perm": object{"permType": "READWRITE", "key": []byte("/test/"), "range_end": []byte("/test0")}})
	admin(t, "auth/user/grant", object{"user": "warden", "role": "warden"})
	admin(t, "auth/enable", object{})

	b := store{scheme: "etcd", server: plain,
		env: env{"ETCDCTL_USER": "warden", "ETCDCTL_PASSWORD_FILE": write(t, "pass:word\r\n")}, stranger: env{"ETCDCTL_USER": "warden:hunter2"},
		remove: func(t *testing.T, path string) { admin(t, "kv/deleterange", object{"key": []byte(path)}) }}
	b.conform(t)
	t.Run("a refresh keeps the lease, and replaces an expired token", func(t *testing.T) {
		s, _ := b.fresh(t)
		e := keep(t, s, "m", "192.0.2.1:1").(*etcdEntry)
		lease := e.lease
		e.token.Store(new("expired.1"))
		if err := e.keep(t.Context(), "192.0.2.1:1"); err != nil || e.lease != lease {
			t.Errorf("keep = %v with the lease %s, want the lease %s", err, e.lease, lease)
		}
	})
	t.Run("an empty server does not end the search", func(t *testing.T) {
		empty := testcluster.Address(12379)
		backend.Etcd(t, "http://"+empty)
		s, path := b.fresh(t)
		awaitAddresses(t, b.at(t, empty, path))
		wantAddresses(t, b.at(t, testcluster.Address(1)+","+empty, path))
		keep(t, s, "m", "192.0.2.1:1")
		wantAddresses(t, b.at(t, empty+","+plain, path), "192.0.2.1:1")
	})
	t.Run("the hint names the cause", func(t *testing.T) {
		bare := testcluster.Address(12379)
		backend.Etcd(t, "http://"+bare, "--enable-grpc-gateway=false")
		for _, c := range []struct {
			server string
			env    env
			hint   string
		}{{bare, nil, "grpc-gateway"}, {bare, b.env, "grpc-gateway"}, {plain, nil, "PASSWORD"}, {plain, b.stranger, "PASSWORD"}} {
			testcluster.Await(t, time.Minute, func() error {
				if _, err := source(t, "etcd://"+c.server, c.env).Find(t.Context()); !strings.Contains(warden.HintOf(err), c.hint) {
					return fmt.Errorf("Find = %v with the hint %q, want %s in the hint", err, warden.HintOf(err), c.hint)
				}
				return nil
			})
		}
	})
	t.Run("TLS", func(t *testing.T) {
		wantTLS(t, "etcd://"+secure+"/test/tls", env{"ETCDCTL_USER": "warden:pass:word"}, "ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY", client)
	})
}

// The ZooKeeper back end passes the conformance suite against a real server, keeps its session and
// works over TLS.
func TestZooKeeper(t *testing.T) {
	t.Parallel()
	backend.Need(t, "/usr/share/zookeeper/bin/zkServer.sh")
	backend.Need(t, "java")
	plain, secure := testcluster.Address(12181), testcluster.Address(12281)
	server, client := certificates(t, secure)
	both := write(t, string(must(os.ReadFile(server+"/key.pem")))+string(must(os.ReadFile(server+"/cert.pem"))))
	settings := write(t, strings.Join([]string{
		"dataDir=" + t.TempDir(), "tickTime=500", "maxSessionTimeout=600000", "maxClientCnxns=0", "forceSync=no", "preAllocSize=64", "admin.enableServer=false",
		"clientPortAddress=" + strings.Replace(plain, ":", "\nclientPort=", 1), "secureClientPortAddress=" + strings.Replace(secure, ":", "\nsecureClientPort=", 1),
		"serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory", "ssl.hostnameVerification=false",
		"ssl.keyStore.type=PEM", "ssl.keyStore.location=" + both, "ssl.trustStore.type=PEM", "ssl.trustStore.location=" + server + "/ca.pem",
	}, "\n"))
	jars := []string{"zookeeper", "slf4j-simple", "netty-codec", "netty-resolver", "netty-transport-native-unix-common"}
	// With a file of hosts, the JVM asks no name server.
	backend.Launch(t, "java", "-Xmx64m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-Djdk.net.hosts.file=/etc/hosts", "-Dzookeeper.jmx.log4j.disable=true",
		"-cp", "/usr/share/java/"+strings.Join(jars, ".jar:/usr/share/java/")+".jar", "org.apache.zookeeper.server.ZooKeeperServerMain", settings)
	b := store{scheme: "zk", server: plain, env: env{"ZK_AUTH_FILE": write(t, "warden:password\n")}, stranger: env{"ZK_AUTH": "warden:hunter2"}}
	root := b.at(t, plain, "")
	root.timing.server = 5 * time.Second // A server that is starting may never answer.
	awaitAddresses(t, root)
	b.remove = func(t *testing.T, path string) {
		s := must(b.at(t, plain, "").backend.(*zooKeeper).open(t.Context(), plain))
		defer s.close()
		if err := s.Delete(path, -1); err != nil && err != zk.ErrNoNode {
			t.Fatal(err)
		}
	}
	b.conform(t)
	t.Run("a refresh keeps the session, and workers need no password", func(t *testing.T) {
		s, _ := b.fresh(t)
		e := keep(t, s, "m", "192.0.2.1:1").(*zkEntry)
		session := e.session
		if err := e.keep(t.Context(), "192.0.2.1:1"); err != nil || e.session != session {
			t.Errorf("keep = %v, the same session = %v", err, e.session == session)
		}
		wantAddresses(t, source(t, s.String(), nil), "192.0.2.1:1")
	})
	t.Run("TLS", func(t *testing.T) { wantTLS(t, "zk://"+secure+"/tls", env{}, "ZK_CACERT", "ZK_CERT", "ZK_KEY", client) })
}
