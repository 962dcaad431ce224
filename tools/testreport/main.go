// Command testreport runs tiers of tests, and turns the output of `go test -json` into one report
// that a person can read. It runs in the root of the tree.
//
//	testreport [-n] [-tiers TIER,...] [-turn TURN] [-passed FILE]
//		[-check COMMAND] [-exec COMMAND] go test -json ...
//
// With -tiers, it adds the flags and packages that test/tiers.txt gives those tiers, and runs
// several such commands side by side. Without -tiers, it runs the one command as given.
// "-tiers quick" stands for the quick tests, in the mode of that name. With -turn, it leaves out
// the tests of the other turns (see turns.go).
//
// The flag -passed joins the two runs of CI. The quick run writes the tests that passed whole to
// the file, and the tiers leave those tests out unless they add the race detector. Both runs print
// the processor time of each test program beside its budget in test/budgets.txt.
//
// While the tests run, it prints each package's result and the whole output of each failed test. At
// the end it prints the slowest tests, the time of each tier, the skipped tests with their reasons,
// a short excerpt of each failure, and the counts, because CI may keep only the end of the output.
// If it may make cgroups, it also prints the processor time of the costliest test programs. The
// durations of all tests and the processor time of all programs go to files in bin/durations.
//
// It exits 1 if a command or a test failed, if no test ran, if a test of the tiers did not run or
// called a program of another tier, or if the tests left something on the machine. For root, it
// also exits 1 if a test skipped itself without an entry in test/skips.txt; the quick tests may
// skip themselves, because they also run in their tiers. The tests get a temporary folder of their
// own as TMPDIR, which is kept after a failure. While they run, no Warden daemon can take charge of
// the machine's network.
package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

const (
	tiersFile   = "test/tiers.txt"
	needsFile   = "test/needs.txt"
	skipsFile   = "test/skips.txt"
	budgetsFile = "test/budgets.txt"

	durationsDir = "bin/durations"
)

type options struct {
	tiers, check, wrapper string
	turn, passed          string
	goTest                []string
	onlyList, isRoot      bool
}

func main() {
	o := options{isRoot: os.Geteuid() == 0}
	flag.StringVar(&o.tiers, "tiers", "", "the tiers to run, separated by commas: "+strings.Join(tiers, ", ")+"; or "+quick)
	flag.StringVar(&o.turn, "turn", allTurns, "the `turn` to take: its number, "+byCommit+" or "+allTurns)
	flag.StringVar(&o.passed, "passed", "", "the `file` that lists the quick tests that have passed")
	flag.StringVar(&o.check, "check", "", "a `command` to run beside the tests")
	flag.StringVar(&o.wrapper, "exec", "", "the `command` that starts each test binary, as for go test")
	flag.BoolVar(&o.onlyList, "n", false, "list the tests with their tiers, modes and turns, and run nothing")
	picks := flag.String("picks", "", "internal: run a test binary with the tests that this `folder` names")
	flag.Parse()
	var err error
	switch o.goTest = flag.Args(); {
	case len(o.goTest) == 0 && !o.onlyList:
		err = errors.New("want the command that runs tests, such as: go test -json")
	case *picks != "":
		err = runPicked(*picks, flag.Args())
	case o.isRoot && !o.onlyList && !mayMakeNamespaces():
		err = errors.New("root cannot make namespaces here, as in a container without --privileged: " +
			"run the tests as an ordinary user, which leaves out those that need root")
	default:
		err = run(o, os.Stdout)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "testreport:", err)
		os.Exit(1)
	}
}

func mayMakeNamespaces() bool {
	probe := exec.Command("true")
	probe.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET}
	return !errors.Is(probe.Run(), syscall.EPERM)
}

// load passes the text of a file to parse, and names the file in an error.
func load(file string, parse func(text string) error) error {
	text, err := os.ReadFile(file)
	if err == nil {
		err = parse(string(text))
	}
	if err != nil {
		return fmt.Errorf("reading %s: %w", file, err)
	}
	return nil
}

// prepare returns the commands of each lane, and the tests that they must run. It fills the folder
// hidden with stand-ins, and the folder work with the files that the commands need.
func (o options) prepare(work, hidden string, cpu *meter) ([][]command, selection, error) {
	if o.tiers == "" {
		only := command{name: "the tests", argv: append(o.goTest, "-exec", o.wrapper), account: cpu.account("the tests")}
		return [][]command{{only}}, selection{}, nil
	}
	names := strings.Split(o.tiers, ",")
	for _, name := range names {
		if o.tiers != quick && !slices.Contains(tiers, name) {
			return nil, selection{}, fmt.Errorf("there is no tier %q; the tiers are %s", name, strings.Join(tiers, ", "))
		}
	}
	all, err := readTests(".")
	if err != nil {
		return nil, selection{}, err
	}
	turn, err := chooseTurn(".", o.turn)
	if err != nil {
		return nil, selection{}, err
	}
	passed := passedTests{}
	if o.passed != "" && o.tiers != quick {
		if err := load(o.passed, passed.parse); err != nil {
			return nil, selection{}, err
		}
	}
	s := selectTests(all, names, turn, passed)
	err = load(needsFile, func(text string) error {
		return errors.Join(hide(hidden, text, names, s.turns()), hide(firstHidden(work), text, nil, nil))
	})
	if err != nil {
		return nil, selection{}, err
	}
	commands, err := plan(all, s.chosen, o.goTest, o.wrapper, work, cpu)
	if err != nil {
		return nil, selection{}, err
	}
	if check := strings.Fields(o.check); len(check) > 0 {
		commands[0] = append(commands[0], command{name: o.check, argv: check, account: cpu.account(o.check), isCheck: true})
	}
	return commands, s, nil
}

// tempDir makes a folder that tests can also use if they run as other users.
func tempDir(prefix string, mode os.FileMode) (string, error) {
	dir, err := os.MkdirTemp("", prefix)
	if err != nil {
		return "", err
	}
	return dir, os.Chmod(dir, mode)
}

func run(o options, out io.Writer) error {
	work, err := tempDir("testreport-", 0o755)
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	hidden := filepath.Join(work, "hidden")
	cpu := newMeter()
	defer cpu.close()
	commands, s, err := o.prepare(work, hidden, cpu)
	if err != nil {
		return err
	}
	if o.onlyList {
		for _, t := range s.chosen {
			fmt.Fprintln(out, strings.TrimSpace(strings.Join([]string{t.tier.name, t.mode.name, t.dir, t.name, t.turn.name}, " ")))
		}
		return nil
	}
	r := report{out: out, cpu: cpu, planned: s.chosen, others: s.others, notes: s.notes, mayLeaveOut: !o.isRoot || o.tiers == quick}
	if err := load(skipsFile, func(text string) (err error) { r.allowed, err = parseSkips(text); return err }); err != nil {
		return err
	}
	isCI := o.passed != ""
	if isCI {
		r.budgets = budgets{}
		if err := load(budgetsFile, r.budgets.parse); err != nil {
			return err
		}
	}
	fmt.Fprint(out, s.notes)
	// The name is short because the path of a Unix socket has at most 107 bytes.
	if r.tmp, err = tempDir("wt-", 0o777|os.ModeSticky); err != nil {
		return err
	}
	defer holdNetwork()()
	m := look(r.tmp)
	if o.tiers == quick && !isCI { // Its user may pull an image or start a VPN meanwhile.
		m.before = nil
	}
	events, wait := start(commands, []string{"TMPDIR=" + r.tmp, "PATH=" + hidden + ":" + os.Getenv("PATH"), hiddenVar + "=" + hidden})
	saved := filepath.Join(durationsDir, cmp.Or(o.tiers, "tests"))
	isGood := r.read(events)
	saveErr := errors.Join(r.saveDurations(saved+".txt"), cpu.save(saved+".cpu.txt"))
	// An exit status also reveals a build error or a linter's finding, which fail no test.
	if err := errors.Join(wait(), hiddenCalls(hidden), hiddenCalls(firstHidden(work)), saveErr); !isGood || err != nil {
		return errors.Join(err, fmt.Errorf("the run failed; the tests' files are kept in %s", r.tmp))
	}
	if left := m.awaitLeft(patience); len(left) > 0 {
		return fmt.Errorf("the tests left behind:\n  %s", strings.Join(left, "\n  "))
	}
	if o.tiers == quick && isCI {
		if err := save(o.passed, passedWhole(r.results)); err != nil {
			return err
		}
	}
	return os.RemoveAll(r.tmp)
}
