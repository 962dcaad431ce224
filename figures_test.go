package warden_test

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const figuresTable = "test/bench/figures.txt"

// figureBenchmarks returns the benchmarks that `make figures` runs, each as FOLDER.BenchmarkNAME.
func figureBenchmarks(t *testing.T) []string {
	t.Helper()
	all := []string{"test/bench/network.BenchmarkBesideSwarm"} // through `make peers-network`
	taken := map[string]bool{}
	for line := range strings.Lines(document(t, figuresTable)) {
		row := strings.Fields(line)
		if len(row) == 0 || strings.HasPrefix(row[0], "#") {
			continue
		}
		if len(row) < 5 || taken[row[0]] {
			t.Fatalf("%s has the entry %q, want a unique name, a package, a pattern, a benchtime and a count", figuresTable, row)
		}
		taken[row[0]] = true
		name, _, _ := strings.Cut(row[2], "/")
		all = append(all, row[1]+".Benchmark"+name)
	}
	return all
}

var (
	// benchmarkList matches "BenchmarkIssue", "ca.BenchmarkIssue" and "`ca.BenchmarkIssue`, `Vet`".
	benchmarkList = regexp.MustCompile("(?:([a-z0-9/]+)\\.)?Benchmark([A-Z]\\w*(?:`, `[A-Z]\\w*)*)")
	// benchmarkCommand matches "go test ./ca -run none -bench Issue".
	benchmarkCommand = regexp.MustCompile("go test \\./([a-z0-9/]+) [^`\n]*-bench '?([A-Z]\\w*)")
)

// TestFiguresCoverTheManual wants `make figures` to run each benchmark that a document names. A
// document may shorten the benchmark's folder to its last part, or leave the folder out.
func TestFiguresCoverTheManual(t *testing.T) {
	run := figureBenchmarks(t)
	for _, path := range documents(t) {
		text := document(t, path)
		for _, m := range append(benchmarkList.FindAllStringSubmatch(text, -1), benchmarkCommand.FindAllStringSubmatch(text, -1)...) {
			for name := range strings.SplitSeq(m[2], "`, `") {
				want := ".Benchmark" + strings.TrimPrefix(name, "Benchmark")
				if m[1] != "" {
					want = "/" + m[1] + want
				}
				if !slices.ContainsFunc(run, func(b string) bool { return strings.HasSuffix("/"+b, want) }) {
					t.Errorf("%s names %s, which has no entry in %s", path, want[1:], figuresTable)
				}
			}
		}
	}
}

// TestMeasurementsNameTheirFigures wants an entry of `make figures` for each benchmark that the
// user manual names, in a table's last column or after "benchmark".
func TestMeasurementsNameTheirFigures(t *testing.T) {
	const page = "docs/reference/measurements.md"
	table := document(t, figuresTable)
	named := regexp.MustCompile("(?m)`([a-z0-9-]+)` \\|$|benchmarks? `([a-z0-9-]+)`")
	found := named.FindAllStringSubmatch(section(t, document(t, page), "Benchmarks"), -1)
	if len(found) == 0 {
		t.Fatalf("%s names no benchmark", page)
	}
	for _, m := range found {
		if name := m[1] + m[2]; !strings.Contains(table, "\n"+name+" ") {
			t.Errorf("%s names the benchmark %s, which has no entry in %s", page, name, figuresTable)
		}
	}
}

// TestFiguresRunExistingBenchmarks wants each benchmark of `make figures` in its package. Only a
// run can check the names of sub-benchmarks.
func TestFiguresRunExistingBenchmarks(t *testing.T) {
	exists := map[string]bool{}
	sources(t, func(path, text string) {
		if strings.HasSuffix(path, "_test.go") {
			for _, m := range testFunc.FindAllStringSubmatch(text, -1) {
				exists[filepath.Dir(path)+"."+m[1]] = true
			}
		}
	})
	for _, name := range figureBenchmarks(t) {
		if !exists[name] {
			t.Errorf("%s names %s, which does not exist", figuresTable, name)
		}
	}
}
