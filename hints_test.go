package warden_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// harms lists the commands that delete something or widen a right. People paste hints, so a message
// with such a command must name its cost. If the message also has the safer way, that comes first.
var harms = []struct{ command, cost, safer string }{
	{`wardenctl volume rm`, `delet|only the record`, `volume (move|restore|backup)|another volume`},
	{`service accept-empty`, `empty|give.* up|loss`, `volume (move|restore|confirm)`},
	{`wardenctl (stack|service|context) rm|docker rm`, `delet`, `another name|scale the service`},
	{`wardenctl (secret|config|_|%\S*s) rm`, `destroy|delet`, `rotate|inspect`},
	{`wardenctl oidc rm`, `bindings`, `another name`},
	{`node rm( --force| --compromised)`, `for good`, `swarm unlock|node approve|node demote`},
	{"wardenctl swarm leave(`| --force)", `delet`, `swarm reconnect|another manager`},
	{`leave --unguard`, `managers control`, `swarm join --guard|use the key file`},
	{"(run|use|or) `warden recover`", `loses|lost records`, `unlock|swarm reconnect`},
	{`wardenctl swarm reset-time`, `revokes`, `correct (it|the clock)`},
	{`wardenctl swarm release-brake`, `twice`, `check the network`},
	{`join-token --rotate`, `revokes`, `swarm token ls|swarm join-token worker`},
	{`zone pull --discard`, `give.* up`, `version control`},
	{`--lost-volume empty`, `without their data`, ``},
	{`node update --availability active`, `every key|worker (take|accept)|backup|that node`, `worker joins|join a worker`},
	{"zone update (_|%s) (%s|allow|ZONE|_`)", `every service`, ``},
	{`zone update --(bind-mount|cap|image|egress|host-port|audience|identity-dns|log-destination|share-server)-add`, `every service`, `service update`},
	{`zone update --(secret-env allow|setuid allow|docker-api read-only)`, `every service`, `read the file`},
	{`--exec allow`, `secrets`, `service logs|leave out|let a job`},
	{`--host-network allow|--network-add host`, `every task`, `remove the constraint`},
	{`--deploy-on-managers allow`, `every key`, `drain`},
	{`--unlock-shares optional`, `one person`, `new shares`},
	{`--auto-unlock allow`, `whoever`, ``},
	{`operator update \S+ --grant-add`, `everybody`, `ask somebody`},
	{`add --unguarded`, `managers may read`, ``},
	{`usermod -aG`, `full control`, `as root`},
	{`insecure-registries`, `pose as`, `certs.d`},
	{`(remove|delete|wipe) the state directory`, `deletes its volumes`, ``},
}

// fragments matches the texts that have a harmful command but are no advice by themselves.
var fragments = regexp.MustCompile(strings.Join([]string{
	`^\s*  wardenctl `, // examples in the help
	// the caller words the sentence
	"^\\W*(%s`)?(wardenctl )?(node rm|volume rm|service accept-empty)( --\\S+| %s| _)*\\W*$",
	`the node was removed at`, // the harm is done
}, "|"))

// productFiles calls f with each hand-written Go file of the product, and the folder of that file.
func productFiles(t *testing.T, f func(dir string, file *ast.File)) {
	t.Helper()
	sources(t, func(path, text string) {
		if strings.HasSuffix(path, "_test.go") || strings.HasPrefix(path, "test/") {
			return
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		if !ast.IsGenerated(file) {
			f(filepath.Dir(path), file)
		}
	})
}

// productMessages maps each message of the product to its folder.
func productMessages(t *testing.T) map[string]string {
	t.Helper()
	texts := map[string]string{}
	productFiles(t, func(dir string, file *ast.File) {
		if top, _, _ := strings.Cut(dir, "/"); top != "demo" && top != "tools" {
			messages(file, func(text string) { texts[text] = dir })
		}
	})
	if len(texts) < 1000 {
		t.Fatalf("found %d messages, want all those of the product", len(texts))
	}
	return texts
}

// Many findings and errors compute their advice, so this test reads the commands from the source.
func TestCommandsInMessagesExist(t *testing.T) {
	t.Parallel()
	help, seen := helpOfPrograms(t), 0
	isComputed := func(w string) bool { return strings.ContainsAny(w, "_%") }
	for text, dir := range productMessages(t) {
		for _, call := range commandLines(text) {
			if i := slices.IndexFunc(call, isComputed); i >= 0 && hasSubcommands(help(call[:i:i]...)) {
				call = call[:i] // The subcommand is computed, so its flags are unknown.
			}
			seen++
			checkCommandLine(t, help, dir, slices.DeleteFunc(call, isComputed))
		}
	}
	if seen < 100 {
		t.Errorf("found %d commands, want all those of the messages", seen)
	}
}

func TestHintsLeadTheSafeWay(t *testing.T) {
	texts := productMessages(t)
	for _, h := range harms {
		command, cost, safer := regexp.MustCompile(h.command), regexp.MustCompile("(?i)"+h.cost), regexp.MustCompile("(?i)"+h.safer)
		for text, dir := range texts {
			at := command.FindStringIndex(text)
			if at == nil || fragments.MatchString(text) {
				continue
			}
			if !cost.MatchString(command.ReplaceAllString(text, "")) {
				t.Errorf("%s: %q does not say what %q costs, want words like %q", dir, text, text[at[0]:at[1]], h.cost)
			}
			if safe := safer.FindStringIndex(text); safe != nil && safe[0] > at[0] {
				t.Errorf("%s: %q has %q before %q, want the safer way first", dir, text, text[at[0]:at[1]], text[safe[0]:safe[1]])
			}
		}
	}
}

// messages calls f with each text of the file, except the help of commands. The texts that are
// arguments of one call make one message, as a finding and its command do.
func messages(file *ast.File, f func(string)) {
	taken := map[ast.Expr]bool{}
	var flat func(ast.Expr) string // joins a sum of strings, with _ for each part that is computed
	flat = func(e ast.Expr) string {
		taken[e] = true
		switch e := e.(type) {
		case *ast.BasicLit:
			text, _ := strconv.Unquote(e.Value)
			return text
		case *ast.BinaryExpr:
			if e.Op == token.ADD {
				return flat(e.X) + flat(e.Y)
			}
		}
		return "_"
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.KeyValueExpr:
			key, ok := n.Key.(*ast.Ident)
			return !ok || !slices.Contains([]string{"Short", "Long", "Example"}, key.Name)
		case *ast.ValueSpec:
			return !strings.HasSuffix(n.Names[0].Name, "Help")
		case *ast.CallExpr:
			var parts []string
			for _, arg := range n.Args {
				if text := flat(arg); text != "_" {
					parts = append(parts, text)
				}
			}
			f(strings.Join(parts, "; "))
		case ast.Expr:
			if !taken[n] {
				f(flat(n))
			}
		}
		return true
	})
}
