package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"warden/test/testcluster"
)

// archiveShell runs an operator's lines in a folder of its own. $R and $KEY are a recipient and the
// file with its key.
type archiveShell struct {
	t   testing.TB
	dir string
	env []string
}

func newArchiveShell(t testing.TB, bin string, m *testcluster.Host) archiveShell {
	testcluster.Need(t, "age")
	recipient, key := ageKey(t)
	dir := t.TempDir()
	return archiveShell{t, dir, []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "HOME=" + dir, "WARDEN_HOST=unix://" + m.Sock,
		"R=" + recipient, "KEY=" + key}}
}

// says runs a line, and returns what the pattern's last group matches in the output.
func (s archiveShell) says(exit int, pattern, line string) string {
	s.t.Helper()
	cmd := exec.Command("bash", "-c", line)
	cmd.Dir, cmd.Env = s.dir, s.env
	out, _ := cmd.CombinedOutput()
	found := regexp.MustCompile("(?s)" + pattern).FindStringSubmatch(string(out))
	if code := cmd.ProcessState.ExitCode(); code != exit || found == nil {
		s.t.Fatalf("%s = %d, %s, want %d and %q", line, code, out, exit, pattern)
	}
	return found[len(found)-1]
}

func TestArchivesAsPeopleMakeThem(t *testing.T) {
	t.Parallel()
	testcluster.Need(t, "xz")
	m := testcluster.New(t).Host("m")
	m.Stop()
	sh, disk := newArchiveShell(t, testcluster.Bin(t), m), filepath.Dir(volumePath(m, ""))
	sh.says(0, "", "rm -r "+m.State) // The disk is mounted before the first start.
	sh.says(0, "", "truncate -s 64M disk && mkfs.ext4 -q disk && mkdir -p "+disk+" && mount -o loop disk "+disk)
	t.Cleanup(func() { _ = unix.Unmount(disk, unix.MNT_DETACH) })
	m.Start()
	m.Ctl("swarm", "init")
	m.Ctl("node", "update", "--availability", "active", "m")
	m.Ctl(countsRuns("db")...)
	awaitRuns(t, m, 1)
	const restore = "wardenctl volume restore data "
	sh.says(0, "", "mkdir data empty; head -c 2M /dev/urandom >data/rows; tar -C data -cf plain .")

	// These stop no task.
	for line, cause := range map[string]string{
		"true | " + restore + "-":                              "is empty",
		"tar -c absent | " + restore + "-":                     "no entries",
		"tar -C empty -c . | " + restore + "-":                 "only an empty folder",
		"head -c 512 plain | " + restore + "-":                 "ends early",
		"head -c 2M plain >f; " + restore + "f":                "ends early",
		"echo SELECT | age -r $R >f; " + restore + "-i $KEY f": "SQL dump",
		"iconv -f latin1 -t utf16 plain >f; " + restore + "f":  "PowerShell",
	} {
		sh.says(1, cause, line)
	}
	sh.says(2, "needs --identity", "age -r $R plain | "+restore+"-")
	hint := sh.says(1, "run `(.* --node=m .*)`", "xz -0 <plain | age -r $R >'a b'; "+restore+"--node m -i $KEY 'a b'")
	awaitRuns(t, m, 1)

	// The pipe ends between two entries.
	sh.says(1, "ends early", "head -c $((1024 + 2*1024*1024)) plain | "+restore+"-")
	awaitRuns(t, m, 2)
	sh.says(1, "too large", "truncate -s 45M big; tar -cz big | "+restore+"-")
	awaitRuns(t, m, 3)
	sh.says(0, "--strip-components 1", "tar -c data | "+restore+"-")
	for _, line := range []string{
		hint,
		"tar -cz data | " + restore + "--strip-components 1 -",
		restore + "-i $KEY <(gzip <plain | age -r $R)",
		`age -a -r $R plain | sed 's/$/\r/' | iconv -t utf16 >f; ` + restore + "-i $KEY f",
	} {
		sh.says(0, "Restored", fmt.Sprintf("rm -f %s; %s && cmp data/rows %[1]s", volumePath(m, "data/rows"), line))
		awaitRuns(t, m, 1)
	}
}

// BenchmarkVolumesBesideRelease backs a volume up and restores it, in turns with the last release
// and with this version. Each metric is this version's speed as a share of the release's, from the
// median times. "pipe" is a backup without a file, and "foreign" restores the output of `tar |
// age`.
func BenchmarkVolumesBesideRelease(b *testing.B) {
	steps := [][2]string{
		{"backup", "wardenctl volume backup -r $R data own.age"},
		{"pipe", "wardenctl volume backup -r $R data - >/dev/null"},
		{"restore", "wardenctl volume restore -i $KEY data own.age"},
		{"foreign", "wardenctl volume restore -i $KEY data tar.age"},
	}
	for _, size := range []struct{ files, bytes int }{{4, 64 << 20}, {10_000, 8 << 10}} {
		b.Run(fmt.Sprintf("files=%d", size.files), func(b *testing.B) {
			c := testcluster.New(b)
			var shells [2]archiveShell
			recipient, key := ageKey(b)
			settle := "sync"
			for i, bin := range []string{testcluster.Released(b, testcluster.LastRelease), testcluster.Bin(b)} {
				m := c.HostOf(bin, fmt.Sprint("m", i))
				m.Ctl("swarm", "init")
				shells[i] = newArchiveShell(b, bin, m)
				// Both versions write the same files, because the place on the disk affects the
				// time.
				shells[i].dir, shells[i].env = shells[0].dir, append(shells[i].env, "R="+recipient, "KEY="+key)
				shells[i].says(0, "", fmt.Sprintf("mkdir d; head -c %d /dev/urandom | split -a 4 -b %d - d/; "+
					"tar -C d -c . | age -r $R >tar.age; rm -r d; %s --node %s", size.files*size.bytes, size.bytes, steps[3][1], m.Name))
				// A node deletes old data after the command has ended.
				settle = fmt.Sprintf("while ls -d %s/.new-*; do sleep 0.1; done; %s", filepath.Dir(volumePath(m, "")), settle)
			}
			times := make([][2][]float64, len(steps))
			for round := 0; b.Loop(); round++ {
				for s, step := range steps {
					for _, i := range []int{round % 2, 1 - round%2} {
						shells[i].says(0, "", settle)
						begun := time.Now()
						shells[i].says(0, "", step[1])
						times[s][i] = append(times[s][i], time.Since(begun).Seconds())
					}
				}
			}
			median := func(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }
			for s, step := range steps {
				b.Logf("%s: %.3f s with the last release, and %.3f s with this version", step[0], median(times[s][0]), median(times[s][1]))
				b.ReportMetric(median(times[s][0])/median(times[s][1]), step[0]+"-of-release")
			}
		})
	}
}
