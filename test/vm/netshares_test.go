package vm

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/testcluster"
	"warden/test/testengine"
)

// password has the characters that a list of mount options would take apart.
const password = "correct,horse=battery"

// servers starts the kernel's NFS server and Samba. Both serve folders of the working directory.
// The link in the share dfs is a referral to the share files.
const servers = `set -e
mkdir -m 777 nfs nfs/empty smb dfs samba
modprobe -a nfsd nfsv3 nfsv4 cifs
mount -t tmpfs run /run
mkdir /run/rpcbind /run/samba
mount -t tmpfs state /var/lib/nfs
touch /var/lib/nfs/etab /var/lib/nfs/rmtab
mount -t nfsd nfsd /proc/fs/nfsd
rpcbind
exportfs -o rw,no_subtree_check,fsid=0 "*:$PWD/nfs"
rpc.mountd
rpc.nfsd --grace-time 10 --lease-time 10 2
ln -s "msdfs:$2\\files" dfs/link
cat >smb.conf <<CONF
[global]
private dir = $PWD/samba
state directory = $PWD/samba
cache directory = $PWD/samba
lock directory = $PWD/samba
log file = $PWD/samba/log
load printers = no
smb ports = 445
map to guest = bad user
[public]
path = $PWD/smb
read only = no
guest ok = yes
[files]
path = $PWD/smb
read only = no
[dfs]
path = $PWD/dfs
msdfs root = yes
CONF
printf '%s\n' "$1" "$1" | smbpasswd -c smb.conf -s -a daemon
smbd -s smb.conf
`

// nas is a cluster of two nodes beside a file server.
type nas struct {
	*story
	m, w, server *bed.Host
	dir          string   // the server's files
	shell        []string // the image and the command that run a script
}

// TestShares mounts NFS and CIFS shares under an egress list, moves a task with its share, and
// takes the list's entries away. It then cuts the server off in an open zone, and has a database
// fail over. The long story also has the server come back and the nodes depart, and repeats all but
// the failover on a Docker Engine.
func TestShares(t *testing.T) {
	if os.Getenv(rpFilterVar) == "" {
		t.Skip("runs inside the guest of TestStockKernel")
	}
	t.Run("process", func(t *testing.T) { newNAS(t, "host", "/bin/sh", "-c").tell() })
	if os.Getenv(longVar) != "" && os.Getenv(rpFilterVar) == "2" { // once for each kernel
		t.Run("engine", func(t *testing.T) { newNAS(t, "busybox", "/busybox", "sh", "-c").tell() })
	}
}

func newNAS(t *testing.T, shell ...string) *nas {
	testcluster.Need(t, "rpc.nfsd", "smbd")
	b := bed.New(t)
	s := &nas{story: &story{t: t, bed: b}, server: b.Host("nas"), dir: filepath.Join(b.Dir, "served"), shell: shell}
	if err := errors.Join(os.Mkdir(s.dir, 0o755), os.Chmod(b.Dir, 0o711)); err != nil {
		t.Fatal(err)
	}
	s.run(s.server, "env", "--chdir", s.dir, "sh", "-c", "("+servers+") >log 2>&1 || { cat log; exit 1; }", "sh", password, s.server.IP)
	t.Cleanup(func() { _, _ = s.server.Run("rpc.nfsd", "0") })
	var options []bed.Option
	if shell[0] != "host" {
		bed.NeedEngine(t)
		options = append(options, bed.WithEngineOf(testengine.Installed(t), "--iptables=false", "--bridge=none"))
	}
	s.hosts = b.Hosts([]string{"m1", "w1"}, options...)
	s.m, s.w = s.hosts[0], s.hosts[1]
	b.Form(s.hosts[:1], s.hosts[1:])
	s.m.Ctl("node", "update", "--availability", "active", s.m.Name)
	for _, h := range s.hosts {
		s.run(h, "hostname", h.Name) // An NFSv4 server takes hosts with one name for one client.
		if options != nil {
			h.Import(shell[0], "/bin/busybox")
		}
	}
	s.m.Ctl("zone", "update", "--share-server-add", s.server.IP, "default")
	if _, stderr, code := s.m.TryIn(password+"\n", "secret", "create", "smb", "-"); code != 0 {
		t.Fatal(stderr)
	}
	return s
}

func (s *nas) tell() {
	defer s.removeAll() // A host cannot end while it has a mount of a server that has ended.
	defer s.bed.Heal()
	s.listsServer()
	s.moves()
	s.logsIn()
	s.takesOptions()
	s.unlistsServer()
	s.hangs()
	s.endsAfterWrites()
	if s.shell[0] == "host" { // An engine keeps no lease.
		s.failsOver()
	}
	if os.Getenv(longVar) != "" {
		s.recovers()
		s.departs()
	}
}

// nfs and cifs return the flag that mounts a share at /data.
func (s *nas) nfs(path, options string) string {
	return fmt.Sprintf(`--mount=source=data,target=/data,volume-opt=type=nfs,volume-opt=device=:%s,"volume-opt=o=addr=%s,%s"`,
		path, s.server.IP, options)
}

func (s *nas) cifs(share string) string {
	return `--mount=target=/data,volume-opt=type=cifs,volume-opt=password_secret=smb,"volume-opt=o=username=daemon,vers=3.0",` +
		"volume-opt=device=//" + s.server.IP + "/" + share
}

// create creates a service whose task runs the script on the worker, and then idles.
func (s *nas) create(name, script string, flags ...string) {
	s.t.Helper()
	args := []string{"service", "create", "--detach", "--name", name, "--constraint", "node.hostname==w1", "--restart-condition", "none",
		"--stop-grace-period", "1s", "--network", "none", "--env", "NODE={{.Node.Hostname}}"}
	s.m.Ctl(append(append(append(args, flags...), s.shell...), script+"; exec sleep 100000")...)
}

// await waits until the text that get returns has want in it, and fails if that takes too long.
func (s *nas) await(want string, get func() string) {
	s.t.Helper()
	testcluster.Await(s.t, limit, func() error {
		if got := get(); !strings.Contains(got, want) {
			tasks, _, _ := s.m.Try("node", "ps", "--no-trunc", "m1", "w1")
			return fmt.Errorf("got %q, want %q in it; the tasks:\n%s", got, want, tasks)
		}
		return nil
	})
}

func (s *nas) awaitFile(path, want string) {
	s.t.Helper()
	s.await(want, func() string { data, _ := os.ReadFile(filepath.Join(s.dir, path)); return string(data) })
}

func (s *nas) awaitTask(service, want string) {
	s.t.Helper()
	s.await(want, func() string { return s.m.Ctl("service", "ps", "--no-trunc", service) })
}

// egress changes the zone's egress list.
func (s *nas) egress(flags ...string) {
	s.t.Helper()
	s.m.Ctl(append(append([]string{"zone", "update"}, flags...), "default")...)
}

// awaitForbidden waits until a task of the service names the entry that the egress list lacks.
func (s *nas) awaitForbidden(service, entry string) {
	s.t.Helper()
	s.awaitTask(service, "the egress list of zone default does not allow "+entry+";")
}

// keepsShare wants the service's task to read its share after its node has had time to stop it. A
// node looks at the list once a second.
func (s *nas) keepsShare(service string) {
	s.t.Helper()
	s.m.Ctl(append(append([]string{"service", "exec", service}, s.shell[1:]...), "sleep 2 && ls /data")...)
}

// listsServer gives the zone an egress list with the ports of NFS and CIFS. These entries are not
// enough for version 3 of NFS.
func (s *nas) listsServer() {
	s.egress("--egress", "listed", "--egress-add", s.server.IP+":2049", "--egress-add", s.server.IP+":445")
	s.create("portless", "true", s.nfs(s.dir+"/nfs", "nolock"))
	s.awaitForbidden("portless", s.server.IP)
}

// unlistsServer has a task mount version 3 of NFS, and then takes away one entry after the other.
// Each time, only the tasks that needed the entry stop. After `--egress open`, the task on m1
// mounts its share again.
func (s *nas) unlistsServer() {
	ip := s.server.IP
	s.egress("--egress-add", ip)
	s.create("old", `grep ' /data ' /proc/mounts >/data/mounts`, s.nfs(s.dir+"/nfs", "nolock,soft,rw"))
	s.awaitFile("nfs/mounts", "nfs rw,nosuid,nodev,relatime,vers=3")
	s.egress("--egress-rm", ip)
	s.awaitForbidden("old", ip)
	s.keepsShare("member")

	s.egress("--egress-rm", ip+":445")
	s.create("smb-unlisted", "true", s.cifs("files"), "--secret", "smb")
	s.awaitForbidden("member", ip+":445/tcp")
	s.awaitForbidden("smb-unlisted", ip+":445/tcp")
	s.keepsShare("mover")

	s.egress("--egress-rm", ip+":2049")
	s.create("nfs-unlisted", "true", s.nfs("/", "vers=4.2"))
	s.awaitForbidden("mover", ip+":2049/tcp")
	s.awaitForbidden("nfs-unlisted", ip+":2049/tcp")
	for _, h := range s.hosts {
		s.awaitNoMounts(h)
		s.await("connections:\nend", func() string {
			return s.run(h, "sh", "-c", `echo connections: && ss -Htn state established dst $0 && echo end`, ip)
		})
	}
	s.egress("--egress", "open")
	s.m.Ctl("service", "update", "--detach", "--force", "mover")
	s.awaitFile("nfs/visits", "w1\nm1\nm1\n")
}

// moves has a task write a private file on one node, and its successor add to it on the other.
func (s *nas) moves() {
	s.create("mover", `umask 077; echo $NODE >>/data/visits`, s.nfs("/", "nfsvers=4.2"))
	s.create("missing", "true", s.nfs("/none", "vers=4.1"))
	s.awaitFile("nfs/visits", "w1\n")
	s.m.Ctl("service", "update", "--detach", "--constraint-rm", "node.hostname==w1", "--constraint-add", "node.hostname==m1", "mover")
	s.awaitFile("nfs/visits", "w1\nm1\n")
	s.awaitTask("missing", "the server has no such share")
	s.awaitDocumentedMounter()
	if out := s.m.Ctl("volume", "ls", "--quiet"); strings.TrimSpace(out) != "" {
		s.t.Errorf("volume ls = %q, want no volume", out)
	}
	if s.shell[0] == "host" {
		s.create("seeded", "true", strings.Replace(s.nfs("/empty", "vers=4.2"), "/data", "/usr/share/common-licenses", 1))
		s.awaitFile("nfs/empty/GPL", "GENERAL PUBLIC LICENSE")
	} else {
		s.seedsAsUser()
	}
}

// awaitDocumentedMounter compares the manager's processes with docs/secure/security.md.
func (s *nas) awaitDocumentedMounter() {
	table, err := bed.ProcessTable(".")
	if err != nil {
		s.t.Fatal(err)
	}
	testcluster.Await(s.t, 2*time.Minute, func() error {
		rows, err := s.m.MatchProcesses(table)
		if !strings.Contains(fmt.Sprint(rows), "internal-shares") {
			err = errors.Join(err, errors.New("no mounter matches its row"))
		}
		return err
	})
}

// seedsAsUser has an engine's task fill a folder in which the server lets only the task's user
// write.
func (s *nas) seedsAsUser() {
	const prepare = `mkdir -m 700 nfs/own && chown 1000:1000 nfs/own && mkdir -p image/data && echo hello >image/data/seed &&
		cp /bin/busybox image && tar -cC image . | docker --host "$0" import - seeds`
	s.run(s.w, "env", "--chdir", s.dir, "sh", "-c", prepare, s.w.EngineHost())
	seeds := *s
	seeds.shell = append([]string{"seeds"}, s.shell[1:]...)
	seeds.create("seeded", "true", s.nfs("/own", "vers=4.2"), "--user", "1000:1000")
	s.awaitFile("nfs/own/seed", "hello")
}

// logsIn mounts a share with a password. Another service gets in only once its secret is right.
func (s *nas) logsIn() {
	s.create("member", `cat /proc/mounts >/data/mounts`, s.cifs("files"), "--secret", "smb")
	s.awaitFile("smb/mounts", " /data cifs rw,nosuid,nodev")
	s.create("referred", "true", s.cifs("dfs/link"), "--secret", "smb")
	s.m.TryIn("wrong", "secret", "create", "guess", "-")
	s.create("rider", "echo in >/data/rider", s.cifs("files"), "--secret", "source=guess,target=smb")
	s.awaitTask("rider", "check the user and the password")
	s.m.TryIn(password, "secret", "rotate", "guess", "-")
	s.awaitFile("smb/rider", "in")
	s.awaitTask("referred", "/dfs/link at /data: operation not supported")
	s.noPassword()
}

// takesOptions mounts a share as a guest, with options from the manuals of servers. The node has no
// tlshd, so a share that asks for TLS must fail.
func (s *nas) takesOptions() {
	s.create("guest", `stat -c %a /data >/data/guest`,
		"--mount=target=/data,volume-opt=type=cifs,volume-opt=device=//"+s.server.IP+"/public,"+
			`"volume-opt=o=username=guest,password=,dir_mode=02775,max_channels=4,nosymfollow,x-systemd.automount"`)
	s.create("encrypted", "true", s.nfs("/", "vers=4.2,xprtsec=tls"))
	s.awaitFile("smb/guest", "2775")
	s.awaitTask("encrypted", "xprtsec=tls needs Linux 6.5")
	s.m.Ctl("service", "rm", "guest", "encrypted")
}

func (s *nas) noPassword() {
	places := []string{s.dir + "/smb", filepath.Dir(s.w.Log), filepath.Dir(s.m.Log)}
	if out, _ := s.w.Run(append([]string{"grep", "-rlsF", "--devices=skip", "--exclude-dir=engine", password}, places...)...); out != "" {
		s.t.Errorf("these files have the password:\n%s", out)
	}
}

// write starts a task that keeps writing to each kind of share. Their files begin with name.
func (s *nas) write(name string) {
	script := `exec 3>/data/` + name + `; echo open >/data/` + name + `.state; while :; do echo line >&3; sleep 1; done`
	s.create("nfs-writer", script, s.nfs("/", "vers=4.2,hard"))
	s.create("smb-writer", script, s.cifs("files"), "--secret", "smb")
	s.awaitFile("nfs/"+name+".state", "open")
	s.awaitFile("smb/"+name+".state", "open")
}

// status returns what `wardenctl status` prints, and its exit code.
func (s *nas) status() string {
	stdout, stderr, code := s.m.Try("status")
	return fmt.Sprintf("%s%sexit code %d", stdout, stderr, code)
}

// hangs cuts the server off while tasks write. Other tasks start, the daemon crashes, status names
// the server, and all tasks and mounts end before the server is back.
func (s *nas) hangs() {
	s.write("stream")
	s.bed.Isolate(s.server)
	s.create("late", "true", s.nfs("/", "vers=4.2"))
	s.create("plain", "true")
	s.awaitTask("plain", "Running")
	s.awaitTask("late", "mounting "+s.server.IP+":/ at /data: ")
	s.w.Kill()
	s.w.Start()
	s.await("the share server "+s.server.IP+" does not answer node m1, w1, so tasks of service ", s.status)
	s.removeAll()
	s.bed.Heal()
	s.awaitFile("nfs/visits", "w1\nm1\n")
}

// recovers has tasks outlive a crash of their daemon and an outage of their server.
func (s *nas) recovers() {
	s.write("kept")
	tasks := func() string { return s.m.Ctl("service", "ps", "--quiet", "nfs-writer", "smb-writer") }
	before := tasks()
	s.w.Kill()
	s.bed.Isolate(s.server)
	s.w.Start()
	s.await("does not answer node w1, so tasks of service nfs-writer, smb-writer cannot", s.status)
	s.bed.Heal()
	s.await("exit code 0", s.status)
	if after := tasks(); after != before {
		s.t.Errorf("the tasks after the outage = %q, want %q", after, before)
	}
}

// departs evicts the worker while its tasks write. It then joins again, and leaves. No mount and no
// password stays on it, and the server keeps all files.
func (s *nas) departs() {
	files := func() string { return s.run(s.server, "sh", "-c", `cd "$0" && find nfs smb | sort`, s.dir) }
	before := files()
	isClean := func() {
		s.awaitNoMounts(s.w)
		s.noPassword()
		if after := files(); after != before {
			s.t.Errorf("the server has these files:\n%s\nwant:\n%s", after, before)
		}
	}
	s.m.Ctl("node", "rm", "--force", "w1")
	isClean()
	s.removeAll()
	s.await("evicted", func() string { stdout, stderr, _ := s.w.Try("status"); return stdout + stderr })
	s.w.Join(s.m.Token("worker"), s.m)
	s.write("again")
	before = files()
	s.w.Ctl("swarm", "leave")
	isClean()
}

// removeAll removes all services, and waits until no node has their processes or mounts.
func (s *nas) removeAll() {
	if ids := strings.Fields(s.m.Ctl("service", "ls", "--quiet")); len(ids) > 0 {
		s.m.Ctl(append([]string{"service", "rm"}, ids...)...)
	}
	for _, h := range s.hosts {
		s.awaitNoMounts(h)
	}
}

func (s *nas) awaitNoMounts(h *bed.Host) {
	s.await("left:\nend", func() string {
		return s.run(h, "sh", "-c", `echo left:
			ps -eLo stat,wchan:30,args | grep -E '[i]nternal-(shares|supervise)|[s]leep|^D.* \[(sh|busybox)'
			tail -n +2 /proc/net/nfsfs/volumes; echo end`)
	})
}
