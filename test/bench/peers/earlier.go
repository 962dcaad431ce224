package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/grpc"
)

// earlier is the contestant of -against: Warden at another commit.
const earlier = "earlier"

// sourceDir returns the root of Warden's source.
func sourceDir(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", "warden").Output()
	if err != nil {
		return "", fmt.Errorf("looking for Warden's source (run this in test/bench/peers): %w", err)
	}
	return strings.TrimSpace(string(out)), nil
}

// runAll runs the commands in order, with env added to the environment.
func runAll(ctx context.Context, env []string, commands [][]string) error {
	for _, argv := range commands {
		cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
		cmd.Env = append(cmd.Environ(), env...)
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w\n%s", cmd, err, out)
		}
	}
	return nil
}

// buildEarlier unpacks a commit into dir, and registers that commit's build of this program as the
// managers and nodes of the contestant earlier.
func buildEarlier(ctx context.Context, commit, dir string) error {
	source, err := sourceDir(ctx)
	if err != nil {
		return err
	}
	archive, p := filepath.Join(dir, "source.tar"), products[first]
	p.program = filepath.Join(dir, "peers.earlier")
	if err := runAll(ctx, nil, [][]string{
		{"git", "-C", source, "archive", "-o", archive, "--end-of-options", commit},
		{"tar", "-C", dir, "-xf", archive},
		{"go", "-C", filepath.Join(dir, "test/bench/peers"), "build", "-trimpath", "-o", p.program},
	}); err != nil {
		return err
	}
	// A service gets defaults that depend on the apply version. With the wrong version, the two
	// contestants would do different work.
	version, err := simulatedVersion(dir)
	if err != nil {
		return fmt.Errorf("looking for the apply version of %s: %w", commit, err)
	}
	p.operator = func(cc *grpc.ClientConn) operator {
		op := wardenOperator(cc).(wardenOp)
		op.version = version
		return op
	}
	products[earlier], titles[earlier] = p, commit
	return nil
}

// simulatedVersion reads the source tree in dir, and returns the apply version that its simulated
// nodes report. It returns 0 for an old tree whose nodes report none, such as release be0a581.
func simulatedVersion(dir string) (version uint32, err error) {
	if reports, err := reportsVersion(dir); err != nil || !reports {
		return 0, err
	}
	source, err := os.ReadFile(filepath.Join(dir, "version.go"))
	if err != nil {
		return 0, err
	}
	_, value, _ := strings.Cut(string(source), "\nconst ApplyVersion = ")
	if _, err := fmt.Sscan(value, &version); err != nil {
		return 0, errors.New("version.go has no line `const ApplyVersion = N`")
	}
	return version, nil
}

// reportsVersion tells whether the simulated nodes of the source tree in dir report an apply
// version. It reads several files, because commits keep the nodes in different ones.
func reportsVersion(dir string) (bool, error) {
	peers := os.DirFS(filepath.Join(dir, "test/bench/peers"))
	names, err := fs.Glob(peers, "warden*.go")
	if err != nil {
		return false, err
	}
	for _, name := range names {
		source, err := fs.ReadFile(peers, name)
		if err != nil {
			return false, err
		}
		if bytes.Contains(source, []byte("ApplyVersion: warden.ApplyVersion")) {
			return true, nil
		}
	}
	return false, nil
}

// against returns the works with other as the only contestant beside Warden. If other is "", Warden
// is measured alone.
func against(all []work, other string) []work {
	for i := range all {
		w := &all[i]
		if w.by = []string{first}; other != "" {
			w.by = append(w.by, other)
		}
		for j := range w.rows {
			w.rows[j].against = other
		}
		w.rows = slices.Compact(w.rows)
	}
	return all
}
