package auditlog_test

import (
	"flag"
	"os"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"warden/audit"
	"warden/store/auditlog"
	"warden/store/storetest"
)

var (
	benchRecords = flag.Int("records", 200_000, "number of records in the log of BenchmarkLog")
	benchQuiet   = flag.Bool("quiet", false, "give each record of BenchmarkLog its own block, as a quiet cluster does")
)

// processorTime returns the time that this process has computed, even on a busy machine.
func processorTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkLog reads a log on disk whose records have about 450 bytes and are a second apart.
func BenchmarkLog(b *testing.B) {
	dir := b.TempDir() + "/audit"
	cfg := auditlog.Config{ClusterID: "cluster", NodeID: "node", Files: auditlog.Dir(dir), Sealer: storetest.NewKeyring(b)}
	var tree audit.Tree
	l, now, action := auditlog.Open(cfg), epoch, strings.Repeat("x", 280)
	l.Reset(tree, 1)
	must := func(b *testing.B, err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	for range *benchRecords {
		now = now.Add(time.Second)
		if l.Append([][]byte{nextLine(&tree, now, action)}, 1); *benchQuiet {
			must(b, l.Flush())
		}
	}
	must(b, l.Sync(tree))
	b.Run("start", func(b *testing.B) {
		for b.Loop() {
			l.Close()
			l = auditlog.Open(cfg)
			l.Reset(tree, 1)
		}
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		b.ReportMetric(float64(m.HeapAlloc)/1e6, "heap-MB")
		files, err := os.ReadDir(dir)
		must(b, err)
		var size int64
		for _, f := range files {
			info, err := f.Info()
			must(b, err)
			size += info.Size()
		}
		b.ReportMetric(float64(len(files)), "files")
		b.ReportMetric(float64(size)/(1<<30), "disk-GiB")
	})
	defer func() { l.Close() }()
	scan := func(b *testing.B, r auditlog.Range) (n int) {
		must(b, l.Scan(b.Context(), r, func(uint64, []byte) error { n++; return nil }))
		return n
	}
	b.Run("last hour", func(b *testing.B) {
		for b.Loop() {
			if n := scan(b, auditlog.Range{SinceNs: now.Add(-time.Hour).UnixNano()}); n < min(3600, *benchRecords) {
				b.Fatalf("Scan = %d records", n)
			}
		}
	})
	all := func(name string, read func(*testing.B)) {
		b.Run(name, func(b *testing.B) {
			before := processorTime(b)
			for b.Loop() {
				read(b)
			}
			b.ReportMetric(float64(b.N**benchRecords)/(processorTime(b)-before).Seconds(), "records/cpu-s")
			b.ReportMetric(float64(b.N**benchRecords)/b.Elapsed().Seconds(), "records/s")
		})
	}
	all("scan", func(b *testing.B) { scan(b, auditlog.Range{}) })
	all("scan by thousands", func(b *testing.B) {
		for from := uint64(1); from <= tree.Size(); from += 1000 {
			scan(b, auditlog.Range{From: from, To: from + 999})
		}
	})
	all("check", func(b *testing.B) { must(b, l.Check(b.Context())) })
	cfg.Sealer.(*storetest.Keyring).Rotate(b)
	b.Run("reseal", func(b *testing.B) {
		for b.Loop() {
			must(b, l.Reseal(b.Context()))
			cfg.Sealer.(*storetest.Keyring).Drop(b)
			cfg.Sealer.(*storetest.Keyring).Rotate(b)
		}
	})
}
