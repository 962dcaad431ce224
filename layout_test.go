package warden_test

import (
	"go/parser"
	"go/token"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// A packageSet is a list of patterns, separated by spaces. A pattern is a folder of this tree, "."
// for the root package, or the import path of a foreign package. "*" stands for any text in one
// element of the path, "x/..." for x and all below it, and "..." for the whole tree. A pattern with
// a leading "-" takes packages out of the set again.
type packageSet string

const (
	// testCode has the packages that exist only for tests.
	testCode packageSet = " test/... store/storetest executor/conformance cmd/wardenctl/internal/clitest "
	// workerCode runs on every node, on behalf of tasks.
	workerCode packageSet = " agent/... executor/... tmpfsmount image readapi zoneview identity/keeper/... identity/workloadapi" +
		" guard/ledger network/... -network/feed internal/running/... internal/network/... "
	// keyCode opens or uses the keys of the CAs, and the keyset that seals secrets.
	keyCode packageSet = " ca ca/hsm clusterkeys identity secrets internal/keys/sealedkeys internal/keys/fingerprint "
	// raftCode replicates the state.
	raftCode packageSet = " store github.com/hashicorp/raft*/... "
)

// A prohibition says that no package of from imports a package of to, neither directly nor through
// other packages of this tree. Test files may import anything.
type prohibition struct {
	name     string
	from, to packageSet
	reason   string
}

var prohibitions = []prohibition{
	{
		name:   "the product reaches no test code",
		from:   "..." + without(testCode),
		to:     testCode + "testing/...",
		reason: "Test code has fixed keys, fake clocks and hostile peers. None of them may be shipped.",
	},
	{
		name: "tools reach no part of the product",
		from: ". internal/*",
		to:   "... -. -internal/*",
		reason: "Every package may use the tools, so they know only each other and the root package's errors and limits. " +
			"A part of the product belongs in its wing's folder of internal, or below its only user.",
	},
	{
		name: "decisions reach no state, disk or peer",
		from: "api policy tokens scheduler taskspec servicespec convergence clusterhealth guard audit shares dockerspec secrets/recipe" +
			" internal/access/oidcrule internal/access/tempaccess internal/state/quota internal/clients/specrule internal/clients/finding",
		to:     keyCode + "store/... executor/... internal/durable net/http os/exec",
		reason: "Managers, nodes and clients repeat each other's checks. They agree only if a decision depends on its arguments alone.",
	},
	{
		name: "the state reaches no raft and no key",
		from: "store/state/...",
		to:   raftCode + keyCode + "internal/keyset internal/durable net/http os/exec",
		reason: "All replicas must apply a command alike, whoever leads and whatever their hosts have. " +
			"The apply writes the audit log, so it must see secrets only sealed.",
	},
	{
		name:   "replication and placement reach no key",
		from:   "store/... -store/storetest orchestrator network/feed zoneview/feed",
		to:     keyCode,
		reason: "These packages read the records of all zones. They pass sealed values on, and never open one.",
	},
	{
		name:   "admitting, authorising and issuing stay apart",
		from:   "tokens policy ca/... door secrets autolock/...",
		to:     "tokens policy store/...",
		reason: "A token admits, a record authorises, and a key signs or seals. None of them may stand in for another.",
	},
	{
		name: "a worker's code reaches no CA key and no state",
		from: workerCode,
		to:   keyCode + raftCode + "store/... tokens",
		reason: "A worker knows only what managers send over its session. " +
			"It never dials a manager for a task, issues a certificate, or opens the cluster's secrets.",
	},
	{
		name: "the code around a task reaches no cluster protocol",
		from: "executor/... tmpfsmount image identity/workloadapi",
		to:   "api autolock/... internal/keyset",
		reason: "This code reads what tasks and registries send. " +
			"It gets only values that the agent has checked, and knows neither the managers' messages nor the node's key file.",
	},
	{
		name:   "a task's helper reaches no network client",
		from:   "executor/process/... executor/internal/...",
		to:     "executor/docker image net/http crypto/tls google.golang.org/... github.com/moby/moby/...",
		reason: "The helper runs as root beside each task, or inside its container. Each task pays for its memory, and can attack its code.",
	},
	{
		name: "the network process reaches no node key and no task's files",
		from: "network/... -network/feed",
		to:   "autolock/... internal/keyset executor/... tmpfsmount guard/ledger",
		reason: "This process reads the answers of children that tasks and strangers can attack. " +
			"It is root, so it must have no code that opens the node's key or mounts a secret.",
	},
	{
		name:   "sessions and backups reach no cluster key",
		from:   "dispatcher peers liveness membership backup",
		to:     "clusterkeys ca/hsm",
		reason: "They read what nodes send, or write files that leave the cluster. The manager hands them the few calls that they need.",
	},
	{
		name:   "the code that strangers talk to reaches no secret",
		from:   "door join",
		to:     "clusterkeys secrets identity ca/hsm",
		reason: "It parses bytes before anybody is authenticated.",
	},
	{
		name:   "a manager's code runs no task",
		from:   "manager control/... restore",
		to:     "agent/... executor/... tmpfsmount guard/ledger network/... -network -network/feed",
		reason: "A manager acts on a host only through that node's session, where the node checks each order again.",
	},
	{
		name:   "no daemon reaches an operator's or a signer's key",
		from:   "cmd/warden/...",
		to:     "remote guard/signer guard/deploy",
		reason: "A guarded zone withstands hostile managers only because its orders are signed elsewhere.",
	},
	{
		name:   "front ends reach the state only through calls",
		from:   "dockerapi dockerview dashboard metrics stack/... discovery guard/...",
		to:     keyCode + "store/... control/...",
		reason: "A call is authorised, narrowed to the caller's zones, and audited. A direct read would skip all three.",
	},
	{
		name: "handlers reach no other part of a manager",
		from: "control/...",
		to:   "clusterkeys ca/hsm door join dispatcher orchestrator liveness",
		reason: "Handlers act on operators' input. " +
			"They get from the cluster's keys, the doors and the sessions only the calls that the manager hands them.",
	},
	{
		name:   "clients reach no raft and no code of a node",
		from:   "cmd/wardenctl/... remote join internal/clients/...",
		to:     raftCode + "ca/hsm executor/... network/... guard/ledger",
		reason: "A client is no member of the cluster. It runs without privileges, also on macOS and Windows.",
	},
}

// without returns the patterns that take the packages of s out of a set.
func without(s packageSet) packageSet {
	return packageSet(" -" + strings.Join(strings.Fields(string(s)), " -"))
}

func TestImports(t *testing.T) {
	graph := readImports(t)
	for _, p := range prohibitions {
		t.Run(p.name, func(t *testing.T) {
			from, to := graph.expand(t, p.from), graph.expand(t, p.to)
			for _, pkg := range slices.Sorted(maps.Keys(from)) {
				if chain := graph.shortestChain(pkg, to); chain != nil {
					t.Errorf("forbidden imports: %s", strings.Join(chain, " -> "))
				}
			}
			if t.Failed() {
				t.Log(p.reason)
			}
		})
	}
}

// An importGraph has the imports of each package of this tree.
type importGraph map[string][]string

// readImports reads the files of all systems and build tags, apart from test files.
func readImports(t *testing.T) importGraph {
	t.Helper()
	graph := importGraph{}
	sources(t, func(file, text string) {
		if strings.HasSuffix(file, "_test.go") {
			return
		}
		f, err := parser.ParseFile(token.NewFileSet(), file, text, parser.ImportsOnly)
		if err != nil {
			t.Fatal(err)
		}
		imports := graph[path.Dir(file)]
		for _, spec := range f.Imports {
			name := strings.TrimPrefix(strings.Trim(spec.Path.Value, `"`), "warden/")
			if name == "warden" {
				name = "."
			}
			if !slices.Contains(imports, name) {
				imports = append(imports, name)
			}
		}
		graph[path.Dir(file)] = imports
	})
	return graph
}

// expand returns the packages of s. A pattern without a match fails the test, because a moved
// package would otherwise escape its prohibitions.
func (g importGraph) expand(t *testing.T, s packageSet) map[string]bool {
	t.Helper()
	set := map[string]bool{}
	for word := range strings.FieldsSeq(string(s)) {
		pattern, remove := strings.CutPrefix(word, "-")
		found := g.matching(pattern)
		if len(found) == 0 {
			t.Errorf("the pattern %q matches no package", pattern)
		}
		for _, pkg := range found {
			if remove {
				delete(set, pkg)
			} else {
				set[pkg] = true
			}
		}
	}
	return set
}

// matching returns those of the tree's packages and their imports that match the pattern.
func (g importGraph) matching(pattern string) []string {
	all := slices.Collect(maps.Keys(g))
	if pattern == "..." {
		return all
	}
	for _, imports := range g {
		all = append(all, imports...)
	}
	pattern, below := strings.CutSuffix(pattern, "/...")
	return slices.DeleteFunc(all, func(pkg string) bool {
		for below && strings.Count(pkg, "/") > strings.Count(pattern, "/") {
			pkg = path.Dir(pkg)
		}
		matches, _ := path.Match(pattern, pkg) // a malformed pattern matches nothing
		return !matches
	})
}

// shortestChain returns the imports that lead from start to another package in targets, or nil.
func (g importGraph) shortestChain(start string, targets map[string]bool) []string {
	seen := map[string]bool{start: true}
	for queue := [][]string{{start}}; len(queue) > 0; queue = queue[1:] {
		chain := queue[0]
		for _, next := range g[chain[len(chain)-1]] {
			if seen[next] {
				continue
			}
			seen[next] = true
			longer := append(slices.Clone(chain), next)
			if targets[next] {
				return longer
			}
			queue = append(queue, longer)
		}
	}
	return nil
}

// TestLeaksAreLookedFor wants each package with tests to look at what they leave.
func TestLeaksAreLookedFor(t *testing.T) {
	out, err := exec.Command("go", "list", "-f", `{{.ImportPath}} {{join .TestImports " "}} {{join .XTestImports " "}}`, "./...").Output()
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(out)) {
		if words := strings.Fields(line); slices.Contains(words, "testing") && !slices.Contains(words, "warden/test/leaktest") && words[0] != "warden/test/leaktest" {
			t.Errorf("the tests of %s have no TestMain that calls leaktest.Main or leaktest.Run", words[0])
		}
	}
}

// TestPackageComments wants exactly one package comment per package.
func TestPackageComments(t *testing.T) {
	comments := map[string]int{}
	err := filepath.WalkDir(".", func(path string, d os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && (d.Name() == ".git" || d.Name() == "testdata" || d.Name() == "bin" || path == "tools") {
			return filepath.SkipDir
		}
		if !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return nil
		}
		f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.PackageClauseOnly|parser.ParseComments)
		if err != nil {
			return err
		}
		dir := filepath.Dir(path)
		if _, seen := comments[dir]; !seen {
			comments[dir] = 0
		}
		if f.Doc != nil {
			comments[dir]++
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for dir, n := range comments {
		if n != 1 {
			t.Errorf("package in %s has %d package comments, want exactly one", dir, n)
		}
	}
}
