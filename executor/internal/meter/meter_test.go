package meter

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// The conformance suite reads real files, but with only one disk and one network device.
func TestSeveralDevices(t *testing.T) {
	read, written := deviceBytes([]byte("8:16 rbytes=1 wbytes=20 rios=5 wios=5 dbytes=5 dios=5\n7:0 \n8:0 rbytes=300 wbytes=4000 rios=5\n"))
	if *read != 301 || *written != 4020 {
		t.Errorf("deviceBytes() = %d, %d, want 301, 4020", *read, *written)
	}
	received, sent := traffic([]byte(`Inter-|   Receive                                                |  Transmit
 face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo colls carrier compressed
    lo:     555       5    0    0    0     0          0         0      555       5    0    0    0     0       0          0
  eth0:12345678       5    0    0    0     0          0         0       20       5    0    0    0     0       0          0
   lo1:       1       5    0    0    0     0          0         0      300       5    0    0    0     0       0          0
`))
	if *received != 12345679 || *sent != 320 {
		t.Errorf("traffic() = %d, %d, want 12345679, 320", *received, *sent)
	}
}

func TestFilesStayOpenOnlyWhileSomebodyAsks(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		var m Meter
		read := func(processes string, open int64) {
			t.Helper()
			if err := os.WriteFile(filepath.Join(dir, "pids.current"), []byte(processes+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			u := m.Read(func() map[string]string { return map[string]string{"pids": dir} }, 0)
			if u.Processes == nil || fmt.Sprint(*u.Processes) != processes || u.MemoryBytes != nil || kept.Load() != open {
				t.Fatalf("Read() = %+v with %d open files, want %s processes and %d files", u, kept.Load(), processes, open)
			}
		}
		read("12", 1)
		read("3", 1)
		if time.Sleep(openFor + time.Second); kept.Load() != 0 {
			t.Errorf("an idle meter keeps %d files open", kept.Load())
		}
		kept.Add(keptMax()) // Other meters have taken all descriptors that meters may keep.
		read("4", keptMax())
		kept.Add(-keptMax())
		read("5", 1)
		if m.Close(); m.Read(nil, 0).Processes != nil || kept.Load() != 0 {
			t.Errorf("a closed meter reads, or keeps %d files open", kept.Load())
		}
	})
}

func TestDiskCountersDoNotFall(t *testing.T) {
	var r rising
	for _, c := range []struct{ sum, want uint64 }{{100, 100}, {104, 104}, {100, 104}, {110, 114}} {
		if got := *r.next(&c.sum); got != c.want {
			t.Errorf("next(%d) = %d, want %d", c.sum, got, c.want)
		}
		if got := r.next(nil); got != nil {
			t.Errorf("next(no figure) = %d, want no figure", *got)
		}
	}
}
