package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"filippo.io/age"
	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/store"
	"warden/taskspec"
	"warden/test/agetest"
	"warden/test/audittest"
)

// attempt holds the arguments of a command, and the records that the command must leave.
type attempt struct{ arguments, records string }

// onHidden returns the attempt of a command that names the hidden object of a kind.
func onHidden(arguments, action, kind string) attempt {
	return attempt{arguments, action + " [not-found] " + kind + "/hidden"}
}

var hiddenTask = audittest.ID("hidden", "task")

// attemptsByCommand has the commands that can name an object of another zone.
var attemptsByCommand = map[string][]attempt{
	"service create": {
		{"-d --name hidden host true", "create service [exists] service/hidden"},
		{"-d --name new --zone hidden host true", "create service [denied] service/new"},
		onHidden("-d --name new --secret hidden host true", "create service", "secret"),
		onHidden("-d --name new --config hidden host true", "create service", "config"),
		onHidden("-d --name new --network hidden host true", "create service", "network"),
	},
	"service update": {
		onHidden("-d --force hidden", "update service", "service"),
		onHidden("-d --secret-add hidden own", "update service", "secret"),
	},
	"service inspect":   {onHidden("hidden", "inspect", "service"), {"own", ""}},
	"service ps":        {onHidden("hidden", "inspect", "service")},
	"service explain":   {onHidden("hidden", "explain placement", "service")},
	"service scale":     {onHidden("-d hidden=2", "scale service", "service")},
	"service rollback":  {onHidden("-d hidden", "roll back service", "service")},
	"service rebalance": {onHidden("-d hidden", "rebalance service", "service")},
	"identity restart":  {onHidden("-d hidden", "update service", "service")},
	"identity vouch":    {onHidden("hidden", "update service", "service")},
	"service rm":        {onHidden("hidden", "remove service", "service")},
	"service stats":     {onHidden("hidden", "read usage", "service"), onHidden(hiddenTask, "read usage", "task")},
	"service logs":      {onHidden("hidden", "read logs", "service"), onHidden(hiddenTask, "read logs", "task")},
	"service exec":      {onHidden("hidden id", "exec", "service"), onHidden("--node hidden own id", "exec", "node")},
	"task exec":         {onHidden(hiddenTask+" id", "exec", "task"), onHidden("hidden.1 id", "exec", "service")},
	"task logs":         {onHidden("hidden.1", "read logs", "service"), onHidden(hiddenTask, "read logs", "task")},
	"task ls":           {onHidden("--zone hidden", "inspect", "zone"), {"--zone default", ""}},
	"task inspect":      {onHidden("hidden.1", "inspect", "service"), onHidden(hiddenTask, "inspect", "task")},
	"stack logs":        {onHidden("shop hidden", "read logs", "service")},
	"stack deploy":      {{"-d -c hidden.yml new", "check plan [not-found] network/hidden"}},

	"secret create":  {{"hidden value", "create secret [exists] secret/hidden"}},
	"secret inspect": {onHidden("hidden", "inspect", "secret")},
	"secret rotate":  {onHidden("hidden value", "rotate secret", "secret")},
	"secret revoked": {onHidden("hidden", "rotate secret", "secret")},
	"secret rm":      {onHidden("hidden", "remove secret", "secret"), onHidden("hidden@1", "remove secret", "secret")},
	"config create":  {{"hidden value", "create config [exists] config/hidden"}},
	"config inspect": {onHidden("hidden@1", "inspect", "config")},
	"config rotate":  {onHidden("hidden value", "rotate config", "config")},
	"config rm":      {onHidden("hidden", "remove config", "config")},
	"registry login": {{"-u robot --password-stdin --zone hidden new.test", "store registry login [denied] secret/new.test"}},
	"registry logout": {
		{"hidden.test", "remove secret [not-found] secret/" + taskspec.LoginName("hidden.test")},
		{"--zone hidden shared.test", "remove secret [not-found] secret/" + taskspec.FurtherLoginName("shared.test", audittest.ID("hidden", "login"))},
		{"--zone default hidden.test", ""},
		{"--all-zones shared.test", ""},
	},

	"network create":  {{"hidden", "create network [exists] network/hidden"}},
	"network inspect": {onHidden("hidden", "inspect", "network")},
	"network rm":      {onHidden("hidden", "remove network", "network")},
	"network check":   {onHidden("own hidden", "diagnose network", "service")},

	"volume create":        {onHidden("--node hidden new", "create volume", "node")},
	"volume confirm":       {onHidden("--node hidden new", "create volume", "node")},
	"service accept-empty": {onHidden("hidden", "accept empty volumes", "service")},
	"volume backup":        {onHidden("-r public.key hidden out.age", "back up volume", "volume")},
	"volume restore":       {onHidden("-i private.key hidden in.age", "restore volume", "volume")},
	"volume revert":        {onHidden("hidden", "restore volume", "volume")},
	"volume move":          {onHidden("--to hidden other", "move volume", "node")},
	"volume inspect":       {onHidden("hidden", "inspect", "volume"), onHidden("--node hidden hidden", "inspect", "volume")},
	"volume rm":            {onHidden("hidden", "remove volume", "volume"), onHidden("--node hidden other", "remove volume", "node")},

	"node inspect":     {onHidden("hidden", "inspect", "node")},
	"node stats":       {onHidden("hidden", "read usage", "node")},
	"node ps":          {onHidden("hidden", "inspect", "node")},
	"node update":      {onHidden("--availability drain hidden", "update node", "node")},
	"node promote":     {onHidden("hidden", "update node", "node")},
	"node demote":      {onHidden("hidden", "update node", "node")},
	"node approve":     {onHidden("hidden", "approve node", "node")},
	"node confirm-off": {{"hidden", "update node [denied] node/hidden"}},
	"node rm":          {onHidden("hidden", "remove node", "node"), onHidden("--compromised hidden", "remove node", "node")},
	"image ls":         {onHidden("--node hidden", "manage images", "node"), {"--node own", ""}},
	"image prune":      {onHidden("--node hidden", "manage images", "node"), {"--node own", "prune images node/own"}},

	"swarm join-token":   {{"--zone hidden worker", "create token [denied] token/"}},
	"swarm token revoke": {{audittest.ID("hidden", "token")[:12], "revoke token [not-found] token/"}},

	"zone create":  {{"hidden", "create zone [denied] zone/hidden"}},
	"zone inspect": {onHidden("hidden", "inspect", "zone")},
	"zone update":  {{"--bind-mount-add /srv hidden", "update zone [denied] zone/hidden"}},
	"zone rm":      {{"hidden", "remove zone [denied] zone/hidden"}},
	"zone pull":    {{"--guard-dir charters --pin " + strings.Repeat("a", 64) + " hidden", "read charter [denied] zone/hidden"}},

	"operator invite":  {{"hidden", "invite operator [denied] operator/hidden"}},
	"operator create":  {{"--subject CN=x hidden", "create operator [denied] operator/hidden"}},
	"operator inspect": {onHidden("hidden", "inspect", "operator")},
	"operator update":  {{"--grant-add auditor hidden", "update operator [denied] operator/hidden"}},
	"operator logout":  {{"hidden", "update operator [denied] operator/hidden"}},
	"operator rm":      {{"hidden", "remove operator [denied] operator/hidden"}},
}

// namingNothing has the other commands, by the reason why they name no hidden object.
var namingNothing = map[string]string{
	"they list what the caller sees, and a stack is only a label": "service ls, node ls, secret ls, config ls, network ls, volume ls, " +
		"zone ls, operator ls, registry ls, swarm token ls, stack ls, stack ps, stack services, stack rollback, stack rm, " +
		"events, status, swarm status, whoami, dashboard, swarm reconnect-command",
	"they concern the whole cluster, so a caller without the grant is denied": "swarm update, swarm ca, swarm ca csr, swarm ca install, " +
		"swarm ca crl, swarm unlock-key, swarm rotate-dek, swarm reset-time, swarm resume, swarm release-brake, network rotate-keys, " +
		"audit ls, audit export, audit verify, audit key, backup create, backup recipient add, backup recipient ls, backup recipient rm, " +
		"oidc add, oidc ls, oidc rm, oidc update, identity bundle, identity issue, identity publish, identity rotate, identity status, " +
		"identity company, identity company csr, identity company install, identity company crl, identity company revoked, " +
		"identity company rm, swarm export, swarm apply",
	"they act on one host at its socket": "swarm init, swarm join, swarm leave, swarm reconnect, swarm unlock, swarm guard, dial-stdio",
	"they work with the user's own files and keys": "login, node report, context ls, context use, context show, context rm, context export, " +
		"context import, context update, backup key, backup verify, seal, stack config, version, help, man, completion bash, " +
		"completion fish, completion powershell, completion zsh",
	"they need the zone's charter in the user's folder, and then call the manager as `zone pull` does": "zone guard, zone charter, " +
		"zone sign, zone push, zone verify, zone tidy, zone rotate-key",
	"TestEveryRouteRecordsItsAttempts in package dockerapi covers it": "docker serve",
}

// ordinaryHost is a daemon that is not guarded.
type ordinaryHost struct{ api.UnimplementedLocalServer }

func (ordinaryHost) Info(context.Context, *api.InfoRequest) (*api.InfoReply, error) {
	return &api.InfoReply{ApplyVersion: warden.ApplyVersion}, nil
}

// asDana makes the commands of the test call the manager as its operator, from an empty folder. It
// returns a function that runs a command, and returns its exit code and all of its output.
func asDana(t *testing.T, m *audittest.Manager) func(args ...string) (int, string) {
	return against(t, m.Dana(), ordinaryHost{})
}

// against is like asDana, for any servers.
func against(t *testing.T, control api.ControlServer, local api.LocalServer) func(args ...string) (int, string) {
	dir, err := os.MkdirTemp("", "dana") // The path from t.TempDir can be too long for a socket.
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	l, err := net.Listen("unix", filepath.Join(dir, "s"))
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	api.RegisterControlServer(server, control)
	api.RegisterLocalServer(server, local)
	go server.Serve(l) // ends with Stop
	t.Cleanup(server.Stop)
	t.Chdir(dir)
	t.Setenv("WARDEN_HOST", "unix://"+l.Addr().String())
	t.Setenv("DOCKER_CONFIG", dir)
	return func(args ...string) (int, string) {
		var stdout, stderr strings.Builder
		code := run(t.Context(), args, strings.NewReader("password"), &stdout, &stderr)
		return code, stdout.String() + stderr.String()
	}
}

// objectArgument finds the arguments that stand for an object in the usage of a command.
var objectArgument = regexp.MustCompile(`\b(SERVICE|TASK|NODE|SECRET|CONFIG|NETWORK|VOLUME|OPERATOR)\b`)

func TestEveryCommandRecordsItsAttempts(t *testing.T) {
	m := audittest.New(t, nil)
	wardenctl := asDana(t, m)
	const stack = "services: {web: {image: host, command: [sleep, '1'], networks: [%[1]s]}}\nnetworks: {%[1]s: {external: true}}\n"
	key, _ := agetest.ClassicKey()
	var archive strings.Builder
	if _, err := age.Encrypt(&archive, key.Recipient()); err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string]string{"public.key": key.Recipient().String(), "private.key": key.String(), "in.age": archive.String(),
		"value": "x", "hidden.yml": fmt.Sprintf(stack, "hidden"), "absent.yml": fmt.Sprintf(stack, "absent")} {
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	exempt, exists := map[string]bool{}, map[string]bool{}
	for _, commands := range namingNothing {
		for words := range strings.SplitSeq(commands, ", ") {
			exempt[words] = true
		}
	}
	root := newRoot(cli.New(nil, io.Discard, nil))
	root.InitDefaultHelpCmd()
	everyCommand(root, func(cmd *cobra.Command) {
		_, words, _ := strings.Cut(cmd.CommandPath(), " ")
		exists[words] = true
		isGroup := cmd.HasSubCommands() && !cmd.HasLocalFlags() || cmd == root
		if len(attemptsByCommand[words]) == 0 && !isGroup && (!exempt[words] || objectArgument.MatchString(cmd.Use)) {
			t.Errorf("neither attemptsByCommand nor namingNothing says what `%s` leaves in the audit log for a hidden object", words)
		}
		for _, a := range attemptsByCommand[words] {
			m.Probe(t, words+" "+a.arguments, a.records, func(line string) string {
				return fmt.Sprint(wardenctl(strings.Fields(line)...))
			})
		}
	})
	for words := range attemptsByCommand {
		exempt[words] = true
	}
	for words := range cli.Intended {
		exempt[words] = true
	}
	for words := range exempt {
		if !exists[words] {
			t.Errorf("a table has `%s`, which is no command", words)
		}
	}
}

// Neither login has the registry's name, and the operator sees neither.
func TestALogoutRecordsLoginsOfAnyName(t *testing.T) {
	m := audittest.New(t, func(r store.Record) {
		if s, ok := r.(*api.Secret); ok && s.Id == audittest.ID("own", "login") {
			s.Zones = nil
		}
	})
	wardenctl := asDana(t, m)
	login := func(name string) string {
		return " secret/" + taskspec.FurtherLoginName("shared.test", audittest.ID(name, "login"))
	}
	for arguments, want := range map[string]string{"shared.test": login("hidden") + login("own"), "--all-zones shared.test": login("own")} {
		m.Probe(t, "registry logout "+arguments, "remove secret [not-found]"+want, func(line string) string {
			return fmt.Sprint(wardenctl(strings.Fields(line)...))
		})
	}
}
