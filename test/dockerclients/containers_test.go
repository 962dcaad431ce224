package dockerclients

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"warden/test/bed"
	"warden/test/testcluster"
)

// expect runs a line of shell, and fails the test unless the result, which begins with "exit CODE",
// has a match of the pattern. In the pattern, a dot also matches a newline.
func (c *cluster) expect(t *testing.T, line, pattern string) {
	t.Helper()
	if r := c.run("testdata", line); !regexp.MustCompile("(?s)" + pattern).MatchString(r.String()) {
		t.Errorf("%s = %v\nwant a match of %q", line, r, pattern)
	}
}

// prints expects a line of shell to succeed with exactly this output.
func (c *cluster) prints(t *testing.T, line, want string) {
	t.Helper()
	c.expect(t, line, "^exit 0\n"+regexp.QuoteMeta(want)+"\n?$")
}

// operator returns the cluster as a new operator with this grant sees it through `wardenctl docker
// serve`.
func (c *cluster) operator(t *testing.T, name, role, zone string) *cluster {
	t.Helper()
	dir := t.TempDir()
	socket := filepath.Join(dir, "sock")
	o := &cluster{name: name, env: clientEnv(t, "unix://"+socket)}
	inNetwork := "exec nsenter --net=" + networkOf(c.manager) + " "
	o.must(t, inNetwork+regexp.MustCompile(`wardenctl login .*`).FindString(c.manager.Ctl("operator", "invite", name, "--role", role, "--zone", zone)))
	ctx, cancel := context.WithCancel(context.Background())
	serve := o.command(ctx, dir, inNetwork+"wardenctl docker serve --socket "+socket)
	if err := serve.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cancel(); _ = serve.Wait() })
	o.await(t, "docker version")
	return o
}

// testContainers checks what no single engine can be compared with; testdata/docker/run.txt has the
// rest. It adds two workers for good: w2 runs its tasks on a Docker Engine, and w3 is in the zone
// pci.
func testContainers(t *testing.T, b *bed.Bed, c *cluster, images *registry) {
	w2, w3 := b.Host("w2", bed.WithEngine()), b.Host("w3")
	images.serve(t, w2, w3)
	c.manager.Ctl("zone", "create", "pci")
	for h, zone := range map[*bed.Host]string{w2: "default", w3: "pci"} {
		h.Start()
		h.Join(c.manager.Token("worker", "--zone", zone), c.manager)
	}
	b.AwaitReady(c.manager, 4)
	c.manager.Ctl("node", "update", "--label-add", "storage=ssd", "w2")
	c.must(t, "docker run -d --name web -e constraint:storage==ssd -p 8080:8000 -v site:/site $IMAGE:1")

	t.Run("placement", func(t *testing.T) { testPlacement(t, c) })
	t.Run("ports", func(t *testing.T) { testPorts(t, c, w2, images) })
	t.Run("engine", func(t *testing.T) { testOnAnEngine(t, c, w2) })
	t.Run("tasks", func(t *testing.T) { testTasksAsContainers(t, c) })
	t.Run("files", func(t *testing.T) { testFilesAndEvents(t, c) })
	t.Run("refusals", func(t *testing.T) { testRefusals(t, c) })
	t.Run("zones", func(t *testing.T) { testZones(t, c) })
	t.Run("read-only", func(t *testing.T) { testReadOnly(t, c) })
}

func testPlacement(t *testing.T, c *cluster) {
	c.expect(t, "docker info", `^exit 0\n.*Strategy: spread.*Nodes: 4.* w2: .*CPUs.*Memory.*storage=ssd.* w3: `)
	c.must(t, `set -e
		docker run --name one -e constraint:storage=ssd $IMAGE:1 true
		docker run --name near -e affinity:container==web $IMAGE:1 true
		docker run --name far -e affinity:container!=web $IMAGE:1 true`)
	c.prints(t, "docker ps -a --filter name='one|near|far|web' --format '{{.Names}}' | sort | xargs", "w1/far w2/near w2/one w2/web")
	c.prints(t, "docker rm w1/far near one | xargs", "w1/far near one")
	c.expect(t, "docker run --rm -e constraint:storage==tape $IMAGE:1 true", `^exit 125\n.*storage ?== ?tape`)
	c.expect(t, "docker inspect w1/web", `^exit 1\n.*o such object`)
	c.prints(t, "docker volume ls -q | grep w2/", "w2/site")
	c.prints(t, "docker images --filter node=w2 --format '{{.Repository}}:{{.Tag}}'", appImage+":1")
}

func testPorts(t *testing.T, c *cluster, w2 *bed.Host, images *registry) {
	config := appConfig("1")
	config.ExposedPorts = map[string]struct{}{"8000/tcp": {}}
	images.push(t, appImage+":exposed", config, "busybox")
	c.must(t, "docker run -d --name all -h all -P -e constraint:node==w1 $IMAGE:exposed")
	defer c.must(t, "docker rm -f all")
	c.prints(t, "docker port web", "8000/tcp -> "+w2.IP+":8080")
	c.prints(t, "docker ps --filter name=web --format '{{.Ports}}'", w2.IP+":8080->8000/tcp")
	for _, name := range []string{"web", "all"} {
		address, want := c.must(t, "docker port "+name+" 8000"), c.must(t, "docker exec "+name+" hostname")
		testcluster.Await(t, patience, func() error {
			if got, err := c.manager.Run("busybox", "wget", "-Y", "off", "-qO-", "http://"+address); strings.TrimSpace(got) != want {
				return fmt.Errorf("%s at %s answers %q, %v, want %q", name, address, got, err, want)
			}
			return nil
		})
	}
}

// testOnAnEngine attaches to containers of the docker executor, and kills the node's daemon.
func testOnAnEngine(t *testing.T, c *cluster, w2 *bed.Host) {
	c.expect(t, "docker inspect -f '{{.Path}} {{.Args}}' web", `^exit 0\nsh \[-c trap`)
	const run = "docker run -e constraint:node==w2 "
	c.prints(t, run+"--rm -i $IMAGE:1 cat </bin/busybox | cmp - /bin/busybox", "")
	c.expect(t, run+"--rm $IMAGE:1 nothing", `^exit 127\n.*nothing`)
	c.prints(t, `/usr/bin/python3 terminal.py '<# ' '>A=6; echo $((A*7))\r' '<42' '>\x10\x11' -- `+run+"-it --name shell $IMAGE:1 sh", "")

	// The program writes more than all buffers hold while the daemon of its client is dead.
	attached := make(chan result, 1)
	go func() { // ends with the node's daemon
		attached <- c.run("", run+`--name flood $IMAGE:1 sh -c 'trap "cat /bin/busybox /bin/busybox; exit 5" HUP; echo ready; sleep 1000 & wait'`)
	}()
	c.await(t, "docker logs flood | grep ready")
	w2.Kill()
	engine := "docker -H " + w2.EngineHost()
	c.prints(t, engine+" wait $("+engine+" kill -s HUP $("+engine+" ps -q --filter label=warden.service=flood))", "5")
	w2.Start()
	if r := <-attached; r.code == 0 || r.stdout != "ready\n" {
		t.Errorf("the client of the killed daemon = %v, want a failure after its first line", r)
	}
	c.prints(t, "docker wait flood", "5")

	c.await(t, "docker exec shell true")
	c.expect(t, `/usr/bin/python3 terminal.py '>exit $A\r' -- docker attach shell`, "^exit 6\n$")
	c.must(t, "docker rm shell flood")
}

// testTasksAsContainers uses the commands for containers on the task of an ordinary service.
func testTasksAsContainers(t *testing.T, c *cluster) {
	c.must(t, "docker service create --detach --name app --constraint node.hostname==w1 --restart-delay 0s $IMAGE:2")
	defer c.must(t, "docker service rm app")
	c.await(t, "docker service logs app | grep version")
	c.await(t, "docker ps -q --filter name=app | grep .")
	id := c.must(t, "docker ps -q --no-trunc --filter name=app")
	c.prints(t, "docker service ps -q --no-trunc app", id)
	name := c.must(t, "docker ps --filter name=app --format '{{.Names}}'")
	if !strings.HasPrefix(name, "w1/app.1") {
		t.Errorf("the task's name = %q, want w1/app.1…", name)
	}
	c.prints(t, "docker logs "+name+" && docker exec "+name+" sh -c 'echo $VERSION'", "version 2\n2")
	c.prints(t, "docker kill "+name+" >/dev/null && docker wait "+id, "137")
	c.await(t, "docker ps -q --no-trunc --filter name=app | grep -v "+id)
	c.prints(t, "docker rm "+id, id)
	c.expect(t, "docker logs "+id, `^exit 1\n.*No such container`)
}

// testFilesAndEvents copies files, lists processes and follows events, on both executors.
func testFilesAndEvents(t *testing.T, c *cluster) {
	dir := t.TempDir()
	in := "set -e; cd " + dir + "; "
	c.must(t, in+"mkdir -p tree/sub; head -c 5000000 /dev/urandom >tree/big; echo text >tree/sub/f; ln -s sub/f tree/link")
	ctx, cancel := context.WithCancel(context.Background())
	follow := c.command(ctx, dir, "exec docker events --filter label=story=files --filter event=start --filter event=die --filter event=destroy "+
		"--format '{{.Actor.Attributes.name}}:{{.Action}}{{index .Actor.Attributes \"exitCode\"}}' >events")
	if err := follow.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { cancel(); _ = follow.Wait() }()
	c.await(t, in+"docker run --rm --label story=files $IMAGE:1 true; grep -q destroy events")
	for _, node := range []string{"w1", "w2"} {
		in := in + "mkdir -p " + node + "; cd " + node + "; "
		c.must(t, "docker run -d --name files --label story=files --read-only -v /data -e constraint:node=="+node+" $IMAGE:1 sleep 86398")
		c.expect(t, "docker top files", `^exit 0\nUID +PID +PPID .*\n0 +\d+ +[01] [^\n]* sleep 86398\n`)
		c.expect(t, "docker top files aux", `^exit 1\n.*runs no ps`)
		c.prints(t, in+"docker cp ../tree files:/data; docker cp files:/data/tree back; diff -r --no-dereference ../tree back", "")
		c.prints(t, in+"docker cp ../tree/sub/f files:/data/g; docker cp ../tree/sub/. files:/data; docker exec files cat /data/g /data/f", "text\ntext")
		c.prints(t, in+"docker cp -L files:/data/tree/link l; docker cp files:/data/tree/sub/. .; cat l f; docker cp files:/data/g - | tar t", "text\ntext\ng")
		c.prints(t, in+"docker cp files:/ root; cmp root/bin/busybox /bin/busybox; ls root/proc", "")
		c.expect(t, in+"docker cp files:/missing .", `^exit 1\n.*Could not find the file /missing`)
		c.expect(t, in+"docker cp ../tree files:/bin", `^exit 1\n.*read-only file system`)
		c.must(t, "docker kill files && docker wait files")
		c.expect(t, in+"docker cp files:/data .", `^exit 1\n.*is not running.*named volume`)
		c.expect(t, in+"docker cp ../tree files:/data", `^exit 1\n.*is not running.*configs and secrets`)
		c.must(t, "docker rm files")
	}
	c.await(t, in+"grep files: events | xargs | grep -x '\\( \\?files:start files:die137 files:destroy\\)\\{2\\}'")
	c.expect(t, "wardenctl audit ls --format '{{.Action}} {{.Details}}'", `copy files [^\n]*direction\W+in[^\n]*path\W+data`)
}

func testRefusals(t *testing.T, c *cluster) {
	for _, flag := range []string{"--privileged", "--pid host", "--device /dev/null"} {
		c.expect(t, "docker run --name refused "+flag+" $IMAGE:1 true", `^exit 125\n.*`+strings.Fields(flag)[0])
	}
	const bind = "docker run --rm --name refused -e constraint:node==w1 -v /usr/share:/share:ro $IMAGE:1 ls -d /share/doc"
	c.expect(t, bind, `^exit 125\n.*--bind-mount-add`)
	c.manager.Ctl("zone", "update", "--bind-mount-add", "/usr/share", "--exec", "forbid", "default")
	c.prints(t, bind, "/share/doc")
	c.expect(t, "docker volume create -o type=none -o o=bind -o device=/usr/share docs", `^exit 1\n.*--mount dst=PATH,volume-opt=`)
	const options = "--mount dst=/share,volume-opt=type=none,volume-opt=o=bind,volume-opt=device=/usr/share"
	c.prints(t, "docker run --rm -e constraint:node==w1 "+options+" $IMAGE:1 ls -d /share/doc", "/share/doc")
	c.expect(t, "docker exec web true", `^exit [1-9].*forbid`)
	c.expect(t, "docker cp web:/bin/busybox -", `^exit 1\n.*forbid`)
	c.expect(t, "docker top web", `^exit 0\nUID`)
	c.manager.Ctl("zone", "update", "--bind-mount-rm", "/usr/share", "--exec", "allow", "default")

	for line, advice := range map[string]string{
		"echo FROM scratch | DOCKER_BUILDKIT=0 docker build -": "Docker Engine, for example",
		"docker commit web": "Docker Engine, for example",
		"docker diff web":   "docker exec",
		"docker plugin ls":  "plugin",
	} {
		c.expect(t, line, `^exit 1\n.*Warden.*`+advice)
	}
}

// testZones lets alice deploy in the zone pci, and bob view the zone default, which has web.
func testZones(t *testing.T, c *cluster) {
	alice, bob := c.operator(t, "alice", "deployer", "pci"), c.operator(t, "bob", "viewer", "default")
	alice.must(t, "docker run -d --name vault -v cards:/cards $IMAGE:2")
	alice.prints(t, "docker ps -a --format '{{.Names}}'; docker volume ls -q; docker images --format '{{.Tag}}'", "w3/vault\nw3/cards\n2")
	alice.prints(t, "docker info 2>&1 | grep -oE ' (m1|w[0-9]):' | xargs", "w3:")
	alice.expect(t, "docker run --rm --label warden.zone=default $IMAGE:1 true", `^exit 125\n.*deployer:default`)
	alice.expect(t, "docker run --rm -e constraint:node==w2 $IMAGE:2 true", `^exit 125\n`)
	bob.prints(t, "docker ps --format '{{.Names}}'", "w2/web")
	bob.expect(t, "docker run --rm $IMAGE:1 true", `^exit 125\n.*deployer:default`)

	id, task := c.must(t, "docker inspect -f '{{.Id}}' web"), c.must(t, "docker service ps -q --no-trunc web")
	for _, command := range []string{"logs %s", "exec %s true", "top %s", "cp %s:/etc -",
		"attach --no-stdin %s", "stop %s", "kill %s", "kill -s HUP %s", "restart %s", "rm -f %s"} {
		bob.expect(t, "docker "+fmt.Sprintf(command, "web"), `^exit [1-9].*bob may not`)
		alice.expect(t, "docker "+fmt.Sprintf(command, id), `No such container`)
	}
	for _, line := range []string{"container inspect web", "container inspect " + task, "port w2/web", "wait " + id[:12], "start web"} {
		alice.expect(t, "docker "+line, `^exit 1\n.*No such container`)
	}
	c.prints(t, "docker service ps --no-trunc --format '{{.ID}} {{.DesiredState}}' web", task+" Running")

	alice.must(t, "docker exec vault true && docker kill vault && docker wait vault && docker rm vault")
	const audit = "wardenctl audit ls --format '{{.Action}} {{.Zones}} {{.Result}}' "
	c.expect(t, audit+"--operator alice --object service/vault", `^exit 0\ncreate service pci ok\n.*exec.* pci ok\n.*signal.* pci ok\n.*remove service pci ok\n`)
	c.await(t, audit+"--operator bob --denied | grep 'remove service'")
}

// testReadOnly points the docker command at the read-only API of a container on w1.
func testReadOnly(t *testing.T, c *cluster) {
	c.manager.Ctl("zone", "update", "--docker-api", "read-only", "default")
	c.must(t, "docker run -d --name reader -e constraint:node==w1 -v /var/run/docker.sock:/api.sock $IMAGE:1 sleep 86399")
	pid, err := c.worker.Run("pgrep", "-xf", "sleep 86399")
	if err != nil {
		t.Fatal(err)
	}
	reader := &cluster{name: "a task", env: clientEnv(t, fmt.Sprintf("unix://%s/proc/%s/root/api.sock", c.worker.Root(), strings.TrimSpace(pid)))}
	reader.expect(t, "docker service ls", `^exit 0\nID`)
	for _, command := range []string{"ps", "container inspect web", "logs web", "exec web true", "top web", "cp web:/etc -",
		"kill web", "rm -f web", "run $IMAGE:1 true", "images", "volume ls"} {
		reader.expect(t, "docker "+command, `^exit [1-9].*read-only`)
	}
}
