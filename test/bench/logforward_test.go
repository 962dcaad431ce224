package bench

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"warden/test/testcluster"
)

// BenchmarkForwardLogs measures how fast a real daemon sends the logs of four ended tasks to a
// syslog server over TCP. Each line has 100 bytes. The time runs from the first byte to the last.
// lines/cpu-s is the rate that one idle core would reach. The goal is 100,000 lines a second.
func BenchmarkForwardLogs(b *testing.B) {
	testcluster.Root(b)
	const tasks, each = 4, 250_000
	m := testcluster.New(b).Host("m1")
	m.Ctl("swarm", "init")
	m.Ctl("node", "update", "--availability", "active", "m1")
	m.Ctl("service", "create", "--detach=false", "--name", "talk", "--mode", "replicated-job", "--replicas", fmt.Sprint(tasks),
		"--log-opt", "max-size=50m", "host", "seq", "-f", "%0100.0f", fmt.Sprint(each))
	// The daemon's processor time is in fields 14 and 15 of /proc/PID/stat, in hundredths of a
	// second.
	cpu := func() float64 {
		stat := must[[]byte](b)(os.ReadFile(fmt.Sprintf("/proc/%d/stat", m.Pid())))
		fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')'):]))
		return float64(must[int](b)(strconv.Atoi(fields[12]))+must[int](b)(strconv.Atoi(fields[13]))) / 100
	}
	var lines, seconds, cpuSeconds float64
	for b.Loop() {
		listener := must[net.Listener](b)(net.Listen("tcp", testcluster.Address(5514)))
		m.Ctl("zone", "update", "--log-forward", "tcp://"+listener.Addr().String(), "default")
		conn := must[net.Conn](b)(listener.Accept())
		before, got, buffer := cpu(), 0, make([]byte, 1<<20)
		var first time.Time
		for got < tasks*each {
			// Each record has exactly one "<".
			got += bytes.Count(buffer[:must[int](b)(conn.Read(buffer))], []byte("<"))
			if first.IsZero() {
				first = time.Now()
			}
		}
		lines, seconds, cpuSeconds = lines+float64(got), seconds+time.Since(first).Seconds(), cpuSeconds+cpu()-before
		conn.Close()
		listener.Close()
	}
	b.ReportMetric(lines/seconds, "lines/s")
	b.ReportMetric(lines/cpuSeconds, "lines/cpu-s")
}
