package conformance

import (
	"net"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/vishvananda/netns"

	"warden"
	"warden/executor"
	"warden/internal/sensitive"
	"warden/taskspec"
)

// RunPrograms runs popular servers in parallel, in images that start them as the official images
// do. The executor must have the images under their own names, or under those that Host.Named
// returns.
func RunPrograms(t *testing.T, open func(t *testing.T) executor.Executor, h Host, images *Images) {
	for _, c := range []struct {
		image string
		test  func(*testing.T, suite)
	}{
		{"nginx", testNginx}, {"redis", testRedis}, {"postgres", testPostgres}, {"mariadb", testMariaDB}, {"rabbitmq", testRabbitMQ},
		{"tools", testPrivileges},
	} {
		t.Run(c.image, func(t *testing.T) {
			t.Parallel()
			if _, err := images.Get(c.image); warden.CodeOf(err) == warden.CodeInvalid {
				t.Skip(err)
			}
			c.test(t, suite{Host: h, e: open(t)})
		})
	}
}

// program returns a spec that runs an image with its default command and its own network.
func (s suite) program(t *testing.T, image string) executor.Spec {
	t.Helper()
	if s.Named != nil {
		image = s.Named(t, image)
	}
	spec := s.ordinary(image)
	spec.Network = taskspec.NetworkOwn
	return spec
}

func testNginx(t *testing.T, s suite) {
	n := NewNeighbour(t)
	spec := s.program(t, "nginx")
	spec.Connect = n.Connect
	task := s.start(t, spec)
	health(t, task, executor.HealthHealthy) // the image defines the health check
	if got := ask(t, n.dial(t, task, 80), "GET / HTTP/1.0\r\n\r\n"); !strings.Contains(got, "200 OK") || !strings.HasSuffix(got, "hello from nginx\n") {
		t.Errorf("nginx answered %q", got)
	}
	for _, task := range []executor.Task{s.adoptOnly(t), task} {
		want := []string{"443/udp", "80/tcp"}
		if got, err := as[executor.Exposer](t, task).Exposed(t.Context()); err != nil || !slices.Equal(got, want) {
			t.Errorf("Exposed() = %q, %v, want %q", got, err, want)
		}
	}
	stop(t, task)
	if out, _ := output(t, task); !strings.Contains(out, `"GET / HTTP/1.0" 200`) {
		t.Errorf("nginx logged %q", out)
	}
}

// overAnUpdate runs two tasks of spec, one after the other, with the same volume mounted at data.
// It calls use while each task runs.
func (s suite) overAnUpdate(t *testing.T, data string, port int, spec executor.Spec, use func(first bool, n *Neighbour, dial func() net.Conn)) {
	t.Helper()
	s.needsMounts(t)
	spec = mounting(spec, volume(s.newVolume(t), data))
	for _, first := range []bool{true, false} {
		n := NewNeighbour(t)
		spec.TaskID, spec.Connect = warden.NewID(), n.Connect
		task := s.start(t, spec)
		use(first, n, func() net.Conn { return n.dial(t, task, port) })
		stop(t, task)
		must(t, task.Remove(t.Context()))
	}
}

func testRedis(t *testing.T, s suite) {
	s.overAnUpdate(t, "/data", 6379, s.program(t, "redis"), func(first bool, _ *Neighbour, dial func() net.Conn) {
		asked, want := "GET a\r\nQUIT\r\n", "$1\r\n1\r\n+OK\r\n"
		if first {
			asked, want = "SET a 1\r\nSAVE\r\n"+asked, "+OK\r\n+OK\r\n"+want
		}
		if got := ask(t, dial(), asked); got != want {
			t.Errorf("redis-server answered %q, want %q", got, want)
		}
	})
}

func testPostgres(t *testing.T, s suite) {
	s.database(t, "postgres", "POSTGRES_PASSWORD_FILE", "/var/lib/postgresql/data", 5432, func(password, query string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), "psql", "-h", taskAddress, "-U", "postgres", "-qtAc", query)
		cmd.Env = []string{"PGPASSWORD=" + password}
		return cmd
	})
}

func testMariaDB(t *testing.T, s suite) {
	s.database(t, "mariadb", "MARIADB_ROOT_PASSWORD_FILE", "/var/lib/mysql", 3306, func(password, query string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), "mariadb", "--no-defaults", "-h", taskAddress, "-u", "root", "-D", "deep", "-BNe", query)
		cmd.Env = []string{"MYSQL_PWD=" + password}
		return cmd
	})
}

// database tests a database server that reads its password from a secret. The image's entrypoint
// inserts one row when it creates the database, which must happen only once.
func (s suite) database(t *testing.T, image, passwordFile, data string, port int, client func(password, query string) *exec.Cmd) {
	t.Helper()
	spec := s.program(t, image)
	spec.Env = []string{passwordFile + "=/run/secrets/password"}
	password := "secret-" + warden.NewID()
	spec.Secrets = []executor.SecretFile{{Target: "password", Mode: 0o444, Data: sensitive.New([]byte(password))}}
	s.overAnUpdate(t, data, port, spec, func(first bool, n *Neighbour, dial func() net.Conn) {
		query, want := "select answer from answers order by answer", "42\n43\n"
		if first {
			query, want = "insert into answers values (43)", ""
		}
		var out []byte
		var err error
		for deadline := time.Now().Add(patience); time.Now().Before(deadline); <-time.After(50 * time.Millisecond) {
			dial().Close()
			err = n.within(func() (err error) {
				out, err = client(password, query).CombinedOutput()
				return err
			})
			// PostgreSQL listens before it is ready
			if !strings.Contains(string(out), "the database system is starting up") {
				break
			}
		}
		if err != nil || string(out) != want {
			t.Errorf("%q gave %q, %v, want %q", query, out, err, want)
		}
	})
}

func testRabbitMQ(t *testing.T, s suite) {
	spec := s.program(t, "rabbitmq")
	spec.Container.Hostname = "queue" // RabbitMQ stores its data under the hostname
	s.overAnUpdate(t, "/var/lib/rabbitmq", 5672, spec, func(first bool, _ *Neighbour, dial func() net.Conn) {
		conn, err := amqp.DialConfig("amqp://guest:guest@queue/", amqp.Config{Dial: func(string, string) (net.Conn, error) { return dial(), nil }})
		must(t, err)
		defer conn.Close()
		channel, err := conn.Channel()
		must(t, err)
		if _, err := channel.QueueDeclare("answers", true, false, false, false, nil); err != nil {
			t.Fatal(err)
		}
		if first {
			must(t, channel.Confirm(false))
			sent, err := channel.PublishWithDeferredConfirmWithContext(t.Context(), "", "answers", false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte("42")})
			if err != nil || !sent.Wait() {
				t.Fatalf("the server did not take the message: %v", err)
			}
			return
		}
		if m, there, err := channel.Get("answers", true); err != nil || !there || string(m.Body) != "42" {
			t.Errorf("the queue gave %q, %v, %v", m.Body, there, err)
		}
	})
}

// within calls f on a thread in the Neighbour's network namespace.
func (n *Neighbour) within(f func() error) (err error) {
	done := make(chan struct{})
	go func() { // the thread stays locked, so it exits with the goroutine
		defer close(done)
		runtime.LockOSThread()
		if err = netns.Set(n.ns); err == nil {
			err = f()
		}
	}()
	<-done
	return err
}
