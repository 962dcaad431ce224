package life

import (
	_ "embed"
	"math/rand/v2"
	"os"
	"regexp"
	"strings"
)

// A team runs an ordinary application (testdata/books.yml). Its password is a file beside its stack
// file, and a CI job deploys both after every episode. This file has what the team does, and
// rotations_test.go judges the outcome.
const (
	appStack     = "books"
	appSecret    = "books_pw"
	appTarget    = "pw" // the name of the secret's file in a task
	stackFile    = "books.yml"
	passwordFile = "pw.txt"
)

//go:embed testdata/books.yml
var stackText string

// The programs of the application exit by design, so the verdict nothingBreaks leaves them out.
var (
	appStore    = &service{name: "books_store", zone: shop, replicas: 1}
	appServices = []*service{appStore, {name: "books_worker", zone: shop, replicas: 2}, {name: "books_mailer", zone: shop, replicas: 1}}
)

// application is what the team knows of its passwords.
type application struct {
	password string // the one that all tasks must get
	updated  string // the last one whose updates have ended
	inFile   string
	deployed string // what the file had at the last deploy
	// fileMayBeStolen says that a host was evicted since the file has changed. A host can get a
	// value for a task that the story never sees.
	fileMayBeStolen bool
}

// createApp deploys the application for the first time.
func (s *story) createApp() {
	s.must("", os.WriteFile(s.path(stackFile), []byte(stackText), 0o600))
	changeFile(s, nil)
	s.deployApp()
	s.app.password = s.app.inFile
}

func (s *story) newAppPassword() string {
	s.secretValue++
	return "ledger" + itoa(s.secretValue)
}

// deployApp signs on as the CI job and deploys the files. It returns what the deploy has said.
func (s *story) deployApp() string {
	s.must("", s.signOn(ci))
	said := s.must(s.as(ci+signedOn, "stack", "deploy", "--detach", "--zone", shop, "-c", s.path(stackFile), appStack))
	s.note("ci: stack deploy says: %s", said)
	s.app.deployed = s.app.inFile
	return said
}

var (
	warnsOfFile  = regexp.MustCompile(`warning: .*` + regexp.QuoteMeta(passwordFile))
	warnsOfUndo  = regexp.MustCompile(`warning: .*undoes a manual rotation`)
	warnsOfTheft = regexp.MustCompile(`warning: .*(stolen|compromised)`)
)

// runCI deploys the files as they are. The deploy must store the file's password unless that is
// stolen, and must say so if it keeps another password or undoes a rotation.
func (s *story) runCI() {
	s.t.Helper()
	a := &s.app
	version := func() string {
		return s.must(s.as(deployer, "secret", "inspect", "--format", "{{.CurrentVersion}}", appSecret))
	}
	before, isUnchanged := version(), a.inFile == a.deployed
	said := s.deployApp()
	isStored := version() != before
	fail := func(verdict, why string) {
		s.t.Helper()
		s.t.Fatalf("verdict: %s\nthe deploy %s. It said:\n%s", verdict, why, said)
	}
	switch {
	case a.inFile == a.password:
		if isStored {
			fail(nothingBreaks, "has stored the current password again")
		}
	case isStored && s.seen.isStolen(a.inFile):
		fail(stolenStaysOut, "has stored a stolen password again")
	case isStored && isUnchanged && !warnsOfUndo.MatchString(said):
		fail(rotationsEnd, "has undone a rotation in silence")
	case isStored:
		a.password = a.inFile
	case !a.fileMayBeStolen:
		fail(rotationsEnd, "has not stored the password of its file")
	case !warnsOfFile.MatchString(said):
		fail(rotationsEnd, "has kept another password, and does not name the file")
	}
	if isStored || strings.Contains(said, "updated service") {
		a.updated = ""
		s.settle()
	}
}

// changeFile commits a new password, which the next deploy stores.
func changeFile(s *story, _ *rand.Rand) (end func()) {
	s.note("event: %s gets a new password", passwordFile)
	s.app.inFile, s.app.fileMayBeStolen = s.newAppPassword(), false
	s.must("", os.WriteFile(s.path(passwordFile), []byte(s.app.inFile), 0o600))
	return nil
}

// rotateByHand stores a new password, and leaves the file as it is.
func rotateByHand(s *story, _ *rand.Rand) (end func()) {
	s.note("event: %s is rotated by hand", appSecret)
	s.do(s.storeAppPassword(s.newAppPassword()))
	return nil
}

// storeFileByHand stores the file's password on purpose, even if it is stolen.
func storeFileByHand(s *story, _ *rand.Rand) (end func()) {
	s.note("event: %s is stored by hand", passwordFile)
	s.do(s.storeAppPassword(s.app.inFile))
	return nil
}

// storeAppPassword returns the chore that rotates the secret to a password.
func (s *story) storeAppPassword(password string) chore {
	return func() error {
		said, err := s.as(deployer, "secret", "rotate", appSecret, s.file(password))
		if err != nil {
			return err
		}
		s.note("operator: secret rotate says: %s", said)
		if s.seen.isStolen(password) && !warnsOfTheft.MatchString(said) {
			s.t.Fatalf("verdict: %s\nsecret rotate has stored a stolen password without a warning: %s", stolenStaysOut, said)
		}
		s.app.password = password
		return nil
	}
}

// appHost returns a host that runs a task of the application, or else any host of its zone.
func (s *story) appHost(r *rand.Rand) *machine {
	drawn := pick(r, s.members(shop))
	if running := s.seen.appTasks(); len(running) > 0 {
		return running[0].host
	}
	return drawn
}

// evictFromApp follows the command that evicts m. From then on, the passwords that m had are
// stolen. A prompt operator rotates the secret at once, and forgets the file.
func (s *story) evictFromApp(m *machine, isPrompt bool) {
	s.do(func() error {
		had := s.valuesOf(m)[appSecret]
		s.seen.change(func() { s.seen.stolen = append(s.seen.stolen, had...) })
		s.app.fileMayBeStolen = true
		return nil
	})
	if isPrompt {
		rotateByHand(s, nil)
	}
}

// changeAppPassword rotates the secret by hand, and waits until all tasks have the new password.
func (s *story) changeAppPassword() error {
	if err := s.storeAppPassword(s.newAppPassword())(); err != nil {
		return err
	}
	s.settle()
	return nil
}

var followCommand = regexp.MustCompile("`wardenctl (service update [^`]*--secret-add [^`]+)`")

// unpin runs the first command with which a finding makes a service follow the secret again.
func (s *story) unpin(findings string) {
	for finding := range strings.Lines(findings) {
		found := followCommand.FindStringSubmatch(finding)
		if found == nil {
			continue
		}
		command := found[1]
		_, err := s.asThrough([]string{"sh", "-c", `"$@" ` + command + " --detach", "sh"}, deployer, nil)
		s.note("operator: status says %q; following that: %v", finding, err)
		return // Another finding may be about the same pin.
	}
}
