package compose

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"golang.org/x/sys/unix"

	"warden"
)

func inUTF16(order binary.AppendByteOrder, s string) string {
	var data []byte
	for _, unit := range utf16.Encode([]rune(s)) {
		data = order.AppendUint16(data, unit)
	}
	return string(data)
}

func TestFilesAsPeopleSaveThem(t *testing.T) {
	const file = "services:\n  app:\n    image: app\n    env_file: a.env\n    labels:\n      a: |\n        grüß\n        🙂\n" +
		"secrets:\n  key: {file: a.env}\n"
	const env = "A=grüß\n\nB=2\n"
	crlf := strings.NewReplacer("\n", "\r\n").Replace
	r := newRecorder(t)
	for name, save := range map[string]func(string) string{
		"CRLF":             crlf,
		"BOM":              func(s string) string { return "\ufeff" + s },
		"no last newline":  func(s string) string { return strings.TrimSuffix(s, "\n") },
		"UTF-16":           func(s string) string { return inUTF16(binary.LittleEndian, "\ufeff"+crlf(s)) },
		"UTF-16 BE":        func(s string) string { return inUTF16(binary.BigEndian, "\ufeff"+s) },
		"UTF-16 BE no BOM": func(s string) string { return inUTF16(binary.BigEndian, s) },
		"UTF-16 no BOM":    func(s string) string { return inUTF16(binary.LittleEndian, s) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			for _, start := range []string{"name: shop\n", ""} {
				write(t, "1.yml", save(start+file))
				write(t, "a.env", save(env))
				stack := mustLoad(t, Options{Name: "shop", Files: []string{"1.yml"}})
				c := stack.Services[0].Spec.TaskTemplate.ContainerSpec
				if !slices.Equal(c.Env, []string{"A=grüß", "B=2"}) || c.Labels["a"] != "grüß\n🙂\n" {
					t.Errorf("the service has the variables %q and the labels %q", c.Env, c.Labels)
				}
				if got := string(stack.Secrets[0].Spec.Data); got != save(env) {
					t.Errorf("the secret is %q, want the file's bytes %q", got, save(env))
				}
			}
			// All forms give the same service, so the docker command has to confirm only one.
			if opt := (Options{Name: "shop", Files: []string{"1.yml"}}); name == "CRLF" {
				r.compare(t, mustLoad(t, opt), opt)
			}
		})
	}
}

// The shell's variables override env files, a later file overrides an earlier one, and a profile
// enables its services. YAML that was written without interpolation loads to the same stack.
func TestOptions(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "a.env", "A=a\nB=a\nC=a\n")
	write(t, "b.env", "B=\"b$A\"\n")
	const file = `
name: ${A}
services:
  app: {image: app, user: "${A} ${B} ${C}", ports: ["${PORT:-1}:80"], environment: ["${A}=1"], deploy: {replicas: "${N:-1}"}}
  debug: {image: app, profiles: [debug, test], command: "$$HOME ${A:+x}"}
`
	opt := fromText(file)
	opt.Name, opt.Environ, opt.EnvFiles, opt.Profiles = "", []string{"C=shell"}, []string{"a.env", "b.env"}, []string{"test"}
	stack := mustLoad(t, opt)
	if user := stack.Services[0].Spec.TaskTemplate.ContainerSpec.User; stack.Name != "a" || len(stack.Services) != 2 || user != "a ba shell" {
		t.Errorf("the stack %q has %d services and the user %q, want a, 2 and \"a ba shell\"", stack.Name, len(stack.Services), user)
	}

	verbatim := fromText(file)
	verbatim.Name, verbatim.SkipInterpolation, verbatim.Profiles = "", true, []string{"*"}
	data, err := mustLoad(t, verbatim).YAML()
	must(t, err)
	opt.Stdin, opt.Profiles = strings.NewReader(string(data)), nil
	if diff := difference(objectsOf(t, mustLoad(t, opt)), objectsOf(t, stack)); diff != "" {
		t.Errorf("the YAML without interpolation gives another stack:\n%s\n%s", diff, data)
	}
}

func TestProfileThatIsOffNeedsNoFiles(t *testing.T) {
	stack := mustLoad(t, fromText(`
services:
  app: {image: app, configs: [shared]}
  debug: {image: app, profiles: [debug], secrets: [key], configs: [shared]}
secrets: {key: {file: missing}}
configs: {shared: {content: a}, unused: {content: a}}
`))
	if len(stack.Secrets) != 0 || len(stack.Configs) != 2 {
		t.Errorf("the stack has %d secrets and %d configs, want 0 and 2", len(stack.Secrets), len(stack.Configs))
	}
}

func TestUnreadDotEnvGetsAWarning(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, ".env", "TAG=2\n")
	for want, files := range map[bool][]string{true: nil, false: {os.DevNull}} {
		opt := fromText("name: shop\nservices: {app: {image: 'app:${TAG:-1}'}}")
		opt.EnvFiles = files
		if _, problems := Load(t.Context(), opt); strings.Contains(show(problems), "--env-file .env") != want {
			t.Errorf("with the env files %q, Load() reports\n%s", files, show(problems))
		}
	}
}

func TestPipeOfAShell(t *testing.T) {
	r, w, err := os.Pipe()
	must(t, err)
	defer r.Close()
	io.WriteString(w, "services: {app: {image: app}}")
	w.Close()
	if stack := mustLoad(t, Options{Files: []string{fmt.Sprint("/dev/fd/", r.Fd())}}); len(stack.Services) != 1 {
		t.Errorf("the stack has %d services, want 1", len(stack.Services))
	}
}

func TestCancelEndsTheWaitForInput(t *testing.T) {
	r, w := io.Pipe()
	defer w.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if stack, problems := Load(ctx, Options{Files: []string{"-"}, Stdin: r}); stack != nil || !strings.Contains(show(problems), "canceled") {
		t.Errorf("Load() = %v, %s, want the context's error", stack, show(problems))
	}
}

// repeat joins count copies of format, in which %[1]d is the number of the copy and %[2]d the next.
func repeat(count int, format string) string {
	var out strings.Builder
	for i := range count {
		fmt.Fprintf(&out, format+"%.0[3]s", i, i+1, "")
	}
	return out.String()
}

// allocated returns the bytes that f allocates. Unlike time, they do not depend on the machine.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestBadInputIsRefused(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, unix.Mkfifo("fifo", 0o600))
	write(t, "self.yml", "include: [link.yml]")
	must(t, os.Symlink("self.yml", "link.yml"))
	write(t, "double.env", "A0=0123456789\n"+repeat(60, "A%[2]d=$A%[1]d$A%[1]d\n"))
	write(t, "many.env", repeat(10_000, "A%[1]d=1\n"))
	write(t, "mac.env", "A=1\rB=2\r")
	write(t, "largest", strings.Repeat("a", warden.SecretBytesMax))
	write(t, "large", strings.Repeat("a", warden.SecretBytesMax+1))
	for i := range 70 {
		write(t, fmt.Sprint("twice", i), fmt.Sprintf("include: [twice%d, twice%[1]d]", i+1))
		write(t, fmt.Sprint("once", i), fmt.Sprintf("include: [once%d]", i+1))
	}
	write(t, "twice30", "services: {}")
	for _, c := range []struct{ name, file, want string }{
		{"aliases", "x-0: &a0 [a]\n" + repeat(40, "x-%[2]d: &a%[2]d [*a%[1]d, *a%[1]d, *a%[1]d]\n"), "expand to more than 500000 values"},
		{"merges", "x-0: &a0 {a: a}\n" + repeat(40, "x-%[2]d: &a%[2]d {<<: [*a%[1]d, *a%[1]d]}\n"), "expand to more than 500000 values"},
		{"long aliases", "x-a: &a " + strings.Repeat("a", 1<<20) + "\n" + repeat(40, "x-%[1]d: *a\n"), "MiB of text"},
		{"alias in its anchor", "x-a: &a [*a]", "expands without end"},
		{"nesting", "x-a: " + strings.Repeat("[", 65) + "a" + strings.Repeat("]", 65), "nested more than 64"},
		{"endless nesting", "x-a: " + strings.Repeat("[", 100_000), "nested more than 64"},
		{"tag prefixes", "# 100%TAG\n%TAG !a! " + strings.Repeat("a", 1<<20) + "\n---\nx-a: [" + strings.Repeat("!a!b c,", 500) + "]", ":2: error: : the directive %TAG"},
		{"large file", strings.Repeat("#", fileBytesMax+1), "more than 4194304 bytes"},
		{"dense file", "x-a: [" + strings.Repeat("a,", 1<<20) + "]", "keys, items and commas"},
		{"include cycle", "include: [self.yml]", "includes itself"},
		{"include explosion", "include: [twice0]", "more than 1000 stack files"},
		{"include chain", "include: [once0]", "nested more than 64"},
		{"extends chain", "services:\n" + repeat(100, "  s%[1]d: {extends: s%[2]d}\n"), "longer than 64"},
		{"extends explosion", "services:\n  a: {ports: [1-2000]}\n" + repeat(1000, "  s%[1]d: {extends: a}\n"), "expand to more than"},
		{"port range", "services: {a: {ports: ['1-65535:1-65535']}}", "more than the 2048 ports"},
		{"port ranges", "services: {a: {ports: [" + strings.Repeat("1-2048,", 1000) + "]}}", "expand to more than"},
		{"doubling variables", "name: a\nservices: {a: {env_file: double.env}}", "MiB of text"},
		{"shared env file", "services:\n" + repeat(100, "  s%[1]d: {env_file: many.env}\n"), "expand to more than"},
		{"nested variables", "name: a\nx-a: " + strings.Repeat("${A:-", 10_000) + strings.Repeat("}", 10_000), "nested in one"},
		{"errors", repeat(2000, "a%[1]d: 1\n"), "more than 1000 errors"},
		{"FIFO as secret", "secrets: {a: {file: fifo}}", "a pipe, a socket or a device"},
		{"FIFO as include", "include: [fifo]", "a pipe, a socket or a device"},
		{"device as env file", "services: {a: {env_file: /dev/zero}}", "a pipe, a socket or a device"},
		{"large secret", "secrets: {a: {file: large}}", "more than 512000 bytes"},
		{"many secrets", "secrets:\n" + repeat(300, "  s%[1]d: {file: largest}\n"), "128 MiB together"},
		{"Latin-1", "services:\n  a: {user: gr\xfc\xdf}", ":2: error: : the line is not valid UTF-8"},
		{"UTF-32", "\xff\xfe\x00\x00s\x00\x00\x00", "UTF-32"},
		{"control character", "services:\n  a: {user: \x1b}", ":2: error: : the file is not valid YAML: control"},
		{"no-break spaces", "services:\n\u00a0\u00a0a:\n\u00a0\u00a0\u00a0\u00a0image: a", "no-break space"},
		{"no-break space after a key", "version:\u00a0'3'\nservices: {}", "no-break space"},
		{"template at the top level", "{{ header }}: 1\nservices: {}", "a key is a list or a mapping"},
		{"Markdown", "```yaml\nservices: {}\n```", "Markdown"},
		{"merge conflict", "services:\n<<<<<<< HEAD\n  a: {}\n=======\n", "merge conflict"},
		{"CR in an env file", "services: {a: {env_file: mac.env}}", "carriage return"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var problems []Problem
			bytes := allocated(func() { _, problems = Load(t.Context(), fromText(c.file)) })
			if got := show(problems); !strings.Contains(got, c.want) {
				t.Errorf("Load() reports\n%.1000s\nwant %q", got, c.want)
			}
			if t.Log(bytes>>20, "MiB"); bytes > 400<<20 {
				t.Errorf("Load() allocates %d MiB, want at most 400", bytes>>20)
			}
		})
	}
	for _, file := range []string{"fifo", "/dev/zero"} {
		if _, problems := Load(t.Context(), Options{Files: []string{file}}); !strings.Contains(show(problems), "a pipe, a socket or a device") {
			t.Errorf("Load(%s) reports\n%s", file, show(problems))
		}
	}
}

func usualFile(services int) string {
	return "x-base: &base {image: 'app:${TAG:-1}', deploy: {replicas: 2}}\nservices:\n" + repeat(services, `  s%[1]d:
    <<: *base
    command: serve --port 80
    environment: [A=1, B=2]
    ports: ["%[2]d:80"]
    volumes: ["v%[1]d:/data"]
    depends_on: [s%[2]d]
`) + "volumes:\n" + repeat(services, "  v%[1]d:\n")
}

func TestCostIsLinear(t *testing.T) {
	cost := func(services int) uint64 {
		opt := fromText(usualFile(services))
		return allocated(func() { mustLoad(t, opt) })
	}
	if small, large := cost(100), cost(1000); large > 12*small {
		t.Errorf("1000 services allocate %d bytes, and 100 services %d", large, small)
	}
}

func BenchmarkLoad(b *testing.B) {
	for _, services := range []int{20, 200, 2000} {
		file := usualFile(services)
		b.Run(fmt.Sprint(services, " services"), func(b *testing.B) {
			for b.Loop() {
				mustLoad(b, fromText(file))
			}
		})
	}
}
