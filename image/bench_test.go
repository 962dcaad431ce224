package image_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"golang.org/x/sys/unix"

	"warden/image"
)

// BenchmarkPull pulls over TLS on loopback, in turns with and without a download process, and
// reports the medians. The CPU time includes the registry's. The large images are parts of Go's
// installation, and the tiny one shows what the start of the process costs. Run it as root:
//
//	go test ./image -run '^$' -bench Pull -benchtime 15x
func BenchmarkPull(b *testing.B) {
	needRoot(b)
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		b.Fatal(err)
	}
	for _, parts := range []string{"VERSION", "pkg", "bin,pkg,src"} {
		b.Run(parts, func(b *testing.B) {
			var layers []v1.Layer
			size := 0
			for part := range strings.SplitSeq(parts, ",") {
				packed, err := exec.Command("tar", "-C", strings.TrimSpace(string(root)), "-c", part).Output()
				if err != nil {
					b.Fatal(err)
				}
				layers, size = append(layers, layer(b, packed)), size+len(packed)
			}
			ref := serve(b).push("app", build(b, v1.Config{}, layers...))
			// Each process loads the host's CAs from their folder, as it does on a node.
			b.Setenv("SSL_CERT_DIR", os.Getenv("SSL_CERT_DIR")+":/etc/ssl/certs")
			took := map[string][]time.Duration{}
			pull := func(how string) {
				dir := b.TempDir()
				defer os.RemoveAll(dir)
				s := reopen(b, filepath.Join(dir, "images"))
				image.CloseConnections()
				began, cpu := time.Now(), cpuTime()
				get(b, s, ref)
				took["ms/"+how] = append(took["ms/"+how], time.Since(began))
				took["cpu-ms/"+how] = append(took["cpu-ms/"+how], cpuTime()-cpu)
			}
			for b.Loop() {
				pull("confined")
				undo := image.InProcess()
				pull("in-process")
				undo()
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(size>>20), "MiB")
			for unit, all := range took {
				slices.Sort(all)
				b.ReportMetric(all[len(all)/2].Seconds()*1000, unit)
			}
		})
	}
}

// cpuTime returns the CPU time of this process and of its ended children.
func cpuTime() (sum time.Duration) {
	for _, who := range []int{unix.RUSAGE_SELF, unix.RUSAGE_CHILDREN} {
		var u unix.Rusage
		unix.Getrusage(who, &u)
		sum += time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	return sum
}
