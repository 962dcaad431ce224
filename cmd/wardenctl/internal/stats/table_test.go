package stats

import (
	"strings"
	"testing"

	"warden/api"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// sampleAt returns the sample at the given second. Node a runs two tasks of web, the silent node b
// runs a third, and node c runs none.
func sampleAt(seconds uint64) sample {
	task := func(id, name string) *api.TaskUsage {
		return &api.TaskUsage{TaskId: id, Name: name, ServiceId: "s", ServiceName: "web"}
	}
	one, two := task("1", "web.10"), task("2", "web.9")
	for _, t := range []*api.TaskUsage{one, two} {
		t.CpuNanos, t.MemoryBytes, t.Processes = new(seconds*75e7), new(uint64(1<<20)), new(uint64(3))
	}
	one.MemoryLimitBytes, one.SentBytes, one.DiskReadBytes = new(uint64(4<<20)), new(seconds*2000), new(100-seconds)
	return sample{
		"a": {NodeId: "a", Hostname: "a", NanoCpus: 4e9, MemoryBytes: 1 << 30, ReadNs: int64(seconds * 1e9),
			Tasks: []*api.TaskUsage{one, two}},
		"b": {NodeId: "b", Hostname: "b\x1b", Error: "silent", Tasks: []*api.TaskUsage{task("3", "web.1")}},
		"c": {NodeId: "c", Hostname: "c"},
	}
}

func TestTable(t *testing.T) {
	for by, want := range map[grouping]string{
		byTask: `NAME NODE CPU MEMORY PIDS DISK READ DISK WRITE NET IN NET OUT
			web.1 b\x1b - - - - - - -
			web.9 a 75.0% 1MiB 3 - - - -
			web.10 a 75.0% 1MiB / 4MiB 3 0B/s - - 2kB/s`,
		byService: `NAME TASKS CPU MEMORY PIDS DISK READ DISK WRITE NET IN NET OUT
			web 2 of 3 150.0% 2MiB 6 0B/s - - 2kB/s`,
		byNode: `NAME TASKS CPU MEMORY PIDS DISK READ DISK WRITE NET IN NET OUT
			a 2 150.0% / 400% 2MiB / 1GiB 6 0B/s - - 2kB/s
			b\x1b 0 of 1 - - - - - - -
			c 0 - - - - - - -`,
	} {
		var got strings.Builder
		err := (&watch{rows: by}).table(sampleAt(3), sampleAt(1)).Write(&got, "")
		if words := func(s string) string { return strings.Join(strings.Fields(s), " ") }; err != nil || words(got.String()) != words(want) {
			t.Errorf("table(%d) = %v\n%s\nwant\n%s", by, err, &got, want)
		}
	}
}

func TestCut(t *testing.T) {
	if got := strings.Join(cut([]string{"a", "b", "c", "d"}, 3), "|"); got != "a|b|and 2 more; --no-stream prints all" {
		t.Errorf("cut(4 lines, 3) = %q", got)
	}
}
