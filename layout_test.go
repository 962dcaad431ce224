package warden_test

import (
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// may lists, for each package of the product, the packages of this module that it may import. "."
// is the root. The package fuzz and the packages below test/ have no row: they may import anything,
// and no row names them. Test files may import more, too. Every package may import those of anyMay.
var may = map[string]string{
	".":                         "",
	"taskspec":                  ". internal/placing/zonehint internal/shellword",
	"api":                       ". internal/placing/zonehint internal/network/egress internal/namelist internal/state/fieldrule taskspec internal/access/callrule internal/shellword",
	"internal/placing/zonehint": ". internal/shellword",
	"internal/access/callrule":  "",
	"internal/chans":            "",
	"internal/network/egress":   ". internal/shellword",
	"internal/state/fieldrule":  ".",
	"internal/invisible":        "",
	"internal/typed":            ".",
	"internal/typedflag":        ".",
	"internal/sensitive":        ".",
	"internal/durable":          ".",
	"internal/rootpath":         ".",
	"autolock/program":          ". autolock internal/rootpath",
	"internal/keyset":           ". internal/sensitive",
	"internal/courier":          ". internal/sensitive",
	"internal/prompt":           ".",
	"internal/safejson":         "",
	"internal/pasted":           "internal/textfile",
	"internal/keys/keyio": ". api autolock shares internal/durable internal/pasted internal/prompt internal/sensitive " +
		"internal/textfile backup/backupkey",
	"shares":                     ". api internal/sensitive",
	"internal/state/tally":       ". api",
	"internal/state/quota":       ". api",
	"internal/emptyflag":         "",
	"internal/manpage":           ".",
	"internal/shellword":         "",
	"internal/releases":          "",
	"internal/clients/browse":    ". api",
	"internal/namelist":          "",
	"internal/imageref":          "",
	"internal/clients/logcursor": "api",
	"internal/thread":            "",
	"internal/netdump":           "",
	"executor/internal/drain":    "",
	"internal/host":              ".",
	"internal/running/hosttasks": "",
	"internal/netns":             "internal/thread",
	"internal/systemd":           ".",
	"internal/cgroups":           ". internal/systemd",
	"dockerview":                 ". api secrets/recipe taskspec internal/network/servicehost internal/safejson",
	"internal/inproc":            "",
	"dockerspec":                 ". api taskspec scheduler servicespec internal/state/fieldrule internal/imageref",
	"dockerapi": ". api dockerspec policy taskspec servicespec autolock internal/courier internal/sensitive internal/pasted" +
		" internal/clients/workerzones internal/safejson shares internal/state/quota internal/imageref",
	"stack/compose": ". api dockerspec taskspec secrets/recipe internal/pasted",
	"stack": ". api convergence dockerspec policy servicespec taskspec stack/compose guard guard/deploy " +
		"internal/clients/browse internal/state/fieldrule internal/namelist internal/clients/specrule internal/state/netrule internal/state/portchoice",
	"internal/clients/workerzones": ". api internal/namelist",
	"internal/clients/specrule":    ". api taskspec internal/network/servicehost",

	"autolock":                    ". internal/sensitive internal/durable internal/keyset",
	"secrets/recipe":              ". api",
	"secrets":                     ". internal/sensitive internal/keyset",
	"advertise":                   ".",
	"ca":                          ".",
	"ca/hsm":                      ". ca/hsm/protocol",
	"ca/hsm/protocol":             ".",
	"ca/subject":                  ".",
	"dockertls":                   ". api ca ca/pemfile ca/subject clusterkeys door",
	"internal/unixsocket":         ".",
	"ca/pemfile":                  ".",
	"tokens":                      ". internal/sensitive",
	"policy":                      ". api internal/access/callrule",
	"audit":                       ". api",
	"scheduler":                   ". internal/shellword internal/placing/volumehint",
	"internal/placing/volumehint": "internal/shellword",
	"internal/placing/volumerule": ". api scheduler store/state internal/namelist internal/placing/volumehint",
	"servicespec":                 ". api scheduler taskspec",
	"convergence":                 ". api internal/shellword",
	"clusterhealth":               ". api internal/namelist",
	"store/sealedlog":             ".",
	"store/auditlog":              ". api audit store/sealedlog internal/durable internal/keyset",
	"store/rafttransport":         ".",
	"store":                       ". api audit store/auditlog store/state store/sealedlog store/rafttransport internal/state/tally",
	"store/state": ". api audit policy taskspec secrets/recipe internal/state/fieldrule internal/releases internal/shellword " +
		"store/state/internal/describe store/state/internal/check store/state/internal/intern store/state/internal/redact " +
		"store/state/internal/rewind store/state/internal/indexkey internal/access/oidcrule internal/access/tempaccess internal/state/quota" +
		" internal/state/portchoice internal/state/netrule",
	"internal/state/netrule":    ".",
	"internal/state/portchoice": ". api",

	"store/state/internal/rewind":   "api",
	"store/state/internal/indexkey": "api",
	"store/state/internal/intern":   ". api",
	"store/state/internal/redact":   ". api internal/state/fieldrule",
	"store/state/internal/check":    ". api audit",
	"store/state/internal/describe": ". api internal/state/fieldrule internal/access/oidcrule internal/state/quota",
	"store/storetest":               ". api identity secrets store internal/keyset internal/sensitive",
	"door":                          ". ca",
	"join":                          ". advertise api ca tokens",
	"dispatcher": ". api taskspec store policy network/feed zoneview/feed identity internal/allowance internal/collector internal/fairshare " +
		"internal/sensitive internal/state/tally guard internal/state/fieldrule internal/keys/jwtsvid",
	"identity/keeper":                   ". api executor internal/keys/jwtsvid identity/keeper/internal/keystore internal/sensitive",
	"identity":                          ". api ca secrets taskspec internal/keys/jwtsvid internal/network/servicehost",
	"internal/keys/jwtsvid":             "",
	"internal/access/oidcrule":          ". api internal/shellword",
	"internal/access/tempaccess":        ". api policy",
	"internal/access/idtoken":           ". api internal/access/oidcrule",
	"internal/keys/charterwarn":         "api guard internal/namelist",
	"internal/keys/makerlogin":          "",
	"guard/ledger":                      ". api guard internal/durable",
	"guard":                             ". api taskspec internal/sensitive internal/textfile",
	"guard/internal/records":            "api",
	"guard/deploy":                      ". api guard guard/internal/records image servicespec taskspec secrets/recipe internal/durable",
	"network":                           ". api",
	"network/vetted":                    ". api guard network taskspec",
	"network/feed":                      ". api network store taskspec",
	"zoneview":                          ". internal/state/fieldrule api",
	"zoneview/feed":                     ". api store zoneview",
	"readapi":                           ". api dockerapi executor zoneview internal/durable internal/unixsocket",
	"network/rules":                     ". internal/network/egress api network internal/netdump internal/thread",
	"network/tunnel":                    ". api network internal/cgroups internal/systemd internal/unixsocket",
	"network/names":                     ". internal/network/egress api network internal/fairshare internal/netns internal/network/servicehost",
	"internal/fairshare":                ".",
	"internal/network/servicehost":      "",
	"identity/keeper/internal/keystore": ". executor internal/sensitive",
	"identity/workloadapi":              ". executor executor/confine internal/fairshare internal/keys/jwtsvid internal/sensitive",
	"network/ready":                     ". api internal/netns",
	"network/plane": ". internal/shellword api guard network network/vetted network/names network/ready network/rules network/tunnel " +
		"internal/durable internal/running/hosttasks internal/netns internal/systemd internal/unixsocket",
	"tmpfsmount":       ". taskspec internal/sensitive internal/thread",
	"executor":         ". internal/network/egress taskspec internal/sensitive",
	"executor/confine": "",
	"executor/health":  ". executor executor/confine executor/internal/foster taskspec executor/internal/drain internal/unixsocket",
	"executor/mounts": ". internal/diskspace internal/running/unowned executor/confine taskspec internal/durable internal/thread " +
		"internal/shellword internal/placing/zonehint",
	"executor/refresh": ". executor executor/mounts taskspec tmpfsmount internal/durable internal/host internal/sensitive internal/thread",
	"executor/process": ". internal/network/egress executor internal/running/hosttasks executor/internal/etcfile executor/confine executor/health " +
		"executor/internal/nextdir executor/internal/runner executor/mounts executor/refresh taskspec tmpfsmount internal/cgroups executor/internal/drain " +
		"executor/internal/netshare executor/internal/meter executor/internal/copier executor/internal/proclist executor/internal/foster " +
		"internal/sensitive internal/durable internal/netns internal/systemd internal/thread internal/host",
	"executor/docker": ". internal/network/egress executor executor/internal/etcfile executor/internal/gate executor/confine executor/health " +
		"executor/internal/nextdir executor/internal/runner executor/mounts executor/refresh taskspec tmpfsmount internal/durable internal/netns " +
		"executor/internal/netshare executor/internal/meter executor/internal/proclist internal/cgroups " +
		"internal/sensitive internal/thread internal/cpulevel image internal/backoff internal/host internal/unixsocket",
	"executor/conformance": ". executor executor/mounts internal/running/unowned taskspec internal/sensitive internal/cpulevel internal/unixsocket",
	"image":                ". internal/backoff internal/cpulevel internal/durable internal/sensitive",
	"internal/backoff":     ".",
	"agent": ". api taskspec executor identity/keeper readapi internal/sensitive internal/state/tally guard guard/ledger internal/host" +
		" agent/internal/logforward agent/internal/transfer executor/mounts internal/network/egress",
	"agent/internal/transfer": "internal/namelist internal/shellword " +
		". api taskspec guard backup/backupkey executor/mounts internal/durable internal/running/volumetar internal/running/volumelabel",
	"internal/running/volumelabel": "backup/backupkey",
	"internal/running/volumetar":   ". api internal/diskspace internal/running/unowned",
	"internal/running/unowned":     "",
	"internal/diskspace":           "",
	"internal/agefile":             ".",
	"agent/internal/logforward":    ". internal/network/egress api executor taskspec internal/durable",
	"orchestrator":                 ". internal/state/fieldrule api store scheduler taskspec internal/state/tally internal/placing/volumerule",

	"control": ". api store" +
		belowControl("core renewal secrets networks volumes tasks usage audits nodes services access reads zones cluster authority status") +
		belowControl("transfers"),
	"control/internal/report":  ". api internal/namelist",
	"control/internal/needs":   ".",
	"control/internal/lookup":  ". api secrets store taskspec" + belowControl("needs"),
	"control/internal/guarded": ". api guard store" + belowControl("lookup"),
	"control/internal/core": ". api audit guard internal/access/callrule internal/fairshare internal/pasted internal/sensitive " +
		"internal/clients/browse internal/access/tempaccess policy store" + belowControl("report needs lookup guarded"),
	"control/internal/secrets":  handlers + " internal/keys/makerlogin internal/namelist internal/state/quota internal/sensitive internal/clients/specrule secrets secrets/recipe",
	"control/internal/renewal":  handlers + belowControl("secrets") + " clusterhealth internal/clients/specrule",
	"control/internal/networks": handlers + " internal/network/egress internal/shellword",
	"control/internal/volumes":  handlers + " scheduler internal/placing/volumehint internal/placing/volumerule internal/namelist internal/shellword",
	"control/internal/tasks":    handlers + " internal/clients/logcursor",
	"control/internal/usage":    handlers,
	"control/internal/audits":   handlers + " audit store/auditlog",
	"control/internal/nodes":    handlers + " internal/namelist internal/access/tempaccess clusterhealth identity tokens" + belowControl("secrets networks volumes"),
	"control/internal/services": handlers + " internal/access/callrule internal/state/fieldrule internal/clients/specrule scheduler servicespec" +
		belowControl("renewal secrets networks volumes"),
	"control/internal/access": handlers + " ca/subject tokens internal/access/oidcrule" + belowControl("nodes"),
	"control/internal/reads":  handlers + " audit store/auditlog" + belowControl("renewal secrets networks volumes audits nodes"),
	"control/internal/zones":  handlers + " guard internal/keys/charterwarn internal/state/quota" + belowControl("nodes"),
	"control/internal/cluster": handlers + " autolock backup backup/backupkey guard identity internal/access/idtoken internal/access/oidcrule" +
		belowControl("networks volumes nodes zones"),
	"control/internal/authority": handlers + " clusterhealth identity" + belowControl("nodes cluster"),
	"control/internal/status": handlers + " clusterhealth guard internal/clients/workerzones internal/shellword internal/state/tally scheduler" +
		belowControl("renewal secrets networks volumes nodes zones cluster authority transfers"),
	"control/internal/transfers": handlers + " backup/backupkey guard internal/keys/makerlogin internal/shellword internal/placing/volumehint scheduler" +
		" internal/placing/volumerule" + belowControl("volumes"),
	"control/internal/gencalls": "api internal/access/callrule",

	"internal/allowance":         ".",
	"liveness":                   ". api ca clusterhealth store store/rafttransport internal/allowance",
	"clusterkeys":                ". api audit ca ca/hsm identity secrets store internal/sensitive internal/keys/sealedkeys",
	"backup":                     ". api audit store store/auditlog store/state internal/durable internal/state/backupfile",
	"backup/backupkey":           ". api internal/sensitive",
	"internal/keys/sealedkeys":   ". api ca identity secrets store/state",
	"internal/state/backupfile":  ". internal/agefile api audit backup/backupkey store/state internal/keys/sealedkeys",
	"internal/clients/backupcmd": ". api backup/backupkey ca/pemfile internal/state/backupfile internal/keys/keyio internal/pasted internal/prompt",
	"restore":                    ". api audit autolock ca clusterkeys identity store",
	"peers":                      ". advertise api audit ca door store store/auditlog",
	"membership":                 ". api liveness store",
	"admission":                  ". api ca clusterkeys internal/allowance join peers store tokens guard identity internal/access/idtoken internal/access/oidcrule",
	"manager": ". admission advertise api audit policy store/auditlog ca clusterkeys control dispatcher door identity " +
		"image join liveness membership orchestrator peers store store/sealedlog store/rafttransport " +
		"internal/allowance internal/collector internal/state/tally dockerapi dockertls internal/inproc backup " +
		"internal/fairshare internal/access/idtoken",
	"metrics":            ". api internal/plainhttp",
	"internal/plainhttp": ".",
	"daemon": ". internal/diskspace restore store advertise api agent identity/workloadapi readapi network/plane autolock autolock/program " +
		"internal/cgroups ca clusterkeys door executor join manager peers policy tokens internal/courier " +
		"internal/cpulevel internal/durable internal/running/hosttasks internal/netdump internal/sensitive internal/state/tally " +
		"internal/plainhttp metrics discovery internal/textfile dockerapi internal/inproc dockertls " +
		"internal/unixsocket shares backup guard guard/ledger internal/state/quota",
	"remote":            ". api ca discovery door join tokens internal/filelock internal/durable internal/sensitive internal/textfile",
	"internal/filelock": ".",
	"guard/signer":      ". api guard guard/internal/records internal/durable internal/filelock internal/textfile",
	"discovery":         ". advertise internal/textfile internal/pasted",
	"internal/textfile": ".",
	"dashboard": ". internal/keys/makerlogin api clusterhealth convergence dockerspec dockerview policy " +
		"internal/clients/workerzones internal/plainhttp internal/state/quota",
	"internal/collector": "",
	"internal/cpulevel":  "",
	"cmd/warden": ". restore audit autolock internal/textfile api daemon image taskspec guard/ledger network/plane " +
		"network/tunnel identity/workloadapi executor executor/health executor/mounts executor/docker " +
		"executor/process internal/durable internal/host internal/collector internal/emptyflag internal/manpage internal/prompt " +
		"internal/sensitive dockertls discovery tokens internal/keys/keyio backup internal/clients/backupcmd " +
		"internal/pasted internal/releases internal/namelist guard internal/typedflag cmd/warden/internal/devnet cmd/warden/internal/enginevolumes",
	"cmd/warden/internal/enginevolumes": ". api",
	"cmd/warden/internal/devnet":        "internal/netns internal/thread",
	"cmd/wardenctl": ". internal/emptyflag internal/keys/makerlogin internal/network/egress api audit policy remote guard/signer guard " +
		"tokens taskspec autolock ca ca/pemfile clusterhealth " +
		"internal/clients/workerzones convergence dashboard discovery dockerapi dockerspec dockerview stack stack/compose scheduler servicespec" +
		" internal/typedflag internal/access/idtoken internal/access/oidcrule internal/clients/specrule internal/agefile internal/running/volumetar" +
		" internal/state/quota internal/clients/logcursor internal/state/fieldrule internal/courier internal/durable internal/manpage internal/prompt internal/sensitive " +
		"internal/running/volumelabel internal/unixsocket internal/keys/keyio internal/pasted shares backup/backupkey secrets/recipe guard/deploy " +
		"internal/keys/charterwarn internal/namelist internal/releases internal/shellword internal/clients/browse internal/clients/backupcmd internal/keys/jwtsvid",

	"executor/internal/runner":  ". executor executor/confine executor/health executor/internal/copier executor/internal/drain internal/unixsocket",
	"executor/process/helper":   "executor/process executor/internal/gate",
	"executor/internal/nextdir": ". executor tmpfsmount internal/sensitive",
	"executor/internal/foster":  "executor/confine",
	"executor/internal/meter":   "executor internal/cgroups",
	"executor/internal/etcfile": "executor taskspec",
	"executor/internal/gate":    ". executor executor/confine executor/health executor/internal/runner executor/internal/copier internal/running/hosttasks",

	"executor/internal/copier":   "",
	"executor/internal/proclist": ". executor",
	"executor/internal/netshare": ". internal/network/egress executor executor/mounts taskspec internal/sensitive internal/thread",
}

// anyMay lists the small, pure packages that need no mention in a row.
var anyMay = []string{"internal/chans", "internal/invisible", "internal/typed"}

// handlers is what every package of control's handlers may import.
var handlers = ". api store policy taskspec internal/clients/browse" + belowControl("report needs lookup guarded core")

// belowControl returns the paths of packages below control/internal.
func belowControl(names string) string {
	return strings.ReplaceAll(" "+names, " ", " control/internal/")
}

// ctlMay lists, for each package in cmd/wardenctl/internal, the siblings that it may import. Each
// of them may also import what the row of cmd/wardenctl names.
var ctlMay = map[string]string{
	"clitest":  "",
	"opt":      "",
	"ui":       "opt",
	"cli":      "opt ui",
	"await":    "ui cli",
	"signing":  "opt ui cli",
	"secrets":  "opt ui cli await signing",
	"networks": "opt ui cli signing",
	"volumes":  "opt ui cli signing backup",
	"tasks":    "opt ui cli",
	"stats":    "opt ui cli",
	"services": "opt ui cli await signing secrets volumes tasks stats",
	"stacks":   "opt ui cli await signing secrets tasks services",
	"nodes":    "opt ui cli await secrets volumes tasks stats",
	"zones":    "opt ui cli signing",
	"access":   "opt ui cli",
	"audit":    "opt ui cli",
	"backup":   "opt ui cli",
	"ca":       "opt ui cli await nodes",
	"cluster":  "opt ui cli signing nodes ca production",
	"docker":   "opt ui cli",

	"production": "ui cli",
}

func init() {
	const below = "cmd/wardenctl/internal/"
	outside := may["cmd/wardenctl"]
	for pkg, siblings := range ctlMay {
		may[below+pkg] = outside + strings.ReplaceAll(" "+siblings, " ", " "+below)
		if pkg != "clitest" {
			may["cmd/wardenctl"] += " " + below + pkg
		}
	}
}

// TestImports holds the layers: what a package may know of.
func TestImports(t *testing.T) {
	out, err := exec.Command("go", "list", "-f", `{{.ImportPath}} {{join .Imports " "}}`, "./...").Output()
	if err != nil {
		t.Fatal(err)
	}
	short := func(path string) string {
		if path == "warden" {
			return "."
		}
		return strings.TrimPrefix(path, "warden/")
	}
	for line := range strings.Lines(string(out)) {
		words := strings.Fields(line)
		pkg := short(words[0])
		if pkg == "fuzz" || strings.HasPrefix(pkg, "test/") {
			continue
		}
		ok, known := may[pkg]
		if !known {
			t.Errorf("package %s is not in the import table", pkg)
			continue
		}
		for _, dep := range words[1:] {
			if pkg == "store/state" && strings.HasPrefix(dep, "github.com/hashicorp/raft") {
				t.Errorf("%s must not import raft", pkg)
			}
			if dep != "warden" && !strings.HasPrefix(dep, "warden/") {
				continue
			}
			if d := short(dep); !slices.Contains(anyMay, d) && !strings.Contains(" "+ok+" ", " "+d+" ") {
				t.Errorf("%s must not import %s", pkg, d)
			}
		}
	}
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
