package vm

import (
	"slices"
	"strings"
)

// Each of these scripts leaves writes in another place of a node that is cut off from the server.
const (
	// in the page cache, for files that the task's end closes one by one
	cachesWrites = `exec /usr/bin/python3 -SIc "
import os, time
files = [os.open('/data/cached.%d' % i, os.O_WRONLY | os.O_CREAT) for i in range(100)]
open('/data/cached', 'w').write('open')
while not time.sleep(1): [os.write(f, b'line') for f in files]"`
	// in the page cache, for a file that the task's end does not write
	mapsFile = `exec /usr/bin/python3 -SIc "
import ctypes, mmap, os, time
open('/data/mapped', 'w').write('open' * 2)
f = os.open('/data/mapped', os.O_RDWR)
mmap_, word = ctypes.CDLL(None).mmap, ctypes.c_int
mmap_.restype = ctypes.POINTER(word)
memory = mmap_(None, 8, mmap.PROT_READ | mmap.PROT_WRITE, mmap.MAP_SHARED, f, 0)
os.close(f)
while not time.sleep(1): memory[1] += 1"`
	// in the send queue of the connection
	sendsWrites = `exec 3>/data/sent; while :; do echo open >&3; sleep 0.2; done`
)

// startLaggards starts tasks with a lease on the worker that always have unsent writes. The
// mounter cannot open the share of the mapped file, as on a server that squashes root.
func (s *nas) startLaggards() {
	s.run(s.server, "mkdir", "-p", "-m", "777", s.dir+"/nfs/late")
	s.run(s.server, "mkdir", "-m", "333", s.dir+"/nfs/late/private")
	create := func(name, script, share string) { s.create(name, script, append(slices.Clone(leased), share)...) }
	create("caches", cachesWrites, s.nfs("/late", "vers=4.2"))
	create("maps", mapsFile, s.nfs("/late/private", "vers=4.2"))
	create("sends", sendsWrites, s.nfs(s.dir+"/nfs/late", "nolock,sync"))
	for _, file := range []string{"cached", "private/mapped", "sent"} {
		s.awaitFile("nfs/late/"+file, "open")
	}
}

// nothingArrivesLate heals the cut between the worker and the server, and waits until the worker
// has nothing left to send. The files in nfs/late must stay as they were.
func (s *nas) nothingArrivesLate() {
	s.t.Helper()
	files := func() []string {
		return strings.Split(s.run(s.server, "find", s.dir+"/nfs/late", "-type", "f", "-exec", "cksum", "{}", "+"), "\n")
	}
	before := files()
	s.bed.Heal()
	s.awaitNoMounts(s.w)
	s.await("queued:\nend", func() string {
		return s.run(s.w, "sh", "-c", `echo queued: && ss -Htn dst $0 | awk '$3 > 1' && echo end`, s.server.IP)
	})
	if changed := slices.DeleteFunc(files(), func(line string) bool { return slices.Contains(before, line) }); len(changed) > 0 {
		s.t.Errorf("writes of ended tasks have changed these files:\n%s", strings.Join(changed, "\n"))
	}
}

// endsAfterWrites stops a task without a lease while the server is silent. Once the task counts as
// ended, none of its writes may arrive.
func (s *nas) endsAfterWrites() {
	s.run(s.server, "mkdir", "-p", "-m", "777", s.dir+"/nfs/late")
	// A signal ends the wait for a truncation, so the task's processes end at once.
	const truncates = `echo open >/data/truncated; n=4; while :; do truncate -s $((n += 1)) /data/truncated; sleep 0.2; done`
	s.create("truncates", truncates, "--exclusive", s.nfs(s.dir+"/nfs/late", "nolock,nocto,actimeo=600"))
	s.awaitFile("nfs/late/truncated", "open\n\x00")
	s.bed.Isolate(s.server)
	s.m.Ctl("node", "update", "--availability", "drain", "w1")
	s.await("Shutdown", func() string { return s.m.Ctl("service", "ps", "--format", "{{.CurrentState}}", "truncates") })
	s.nothingArrivesLate()
	s.removeAll()
	s.m.Ctl("node", "update", "--availability", "active", "w1")
}
