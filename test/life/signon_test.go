package life

import (
	"fmt"
	"os"
	"strings"
)

// A CI job signs on with an ID token after each episode, and asks for more than its zone's quota.
const (
	ci        = "ci"
	issuerURL = "https://forge.example"
	// signedOn ends the name of the folder that has an operator's context from a sign-on.
	signedOn  = "-signed-on"
	taskQuota = 50
)

// bindingOf returns the claims with which an operator signs on.
func bindingOf(operator string) string { return "forge:repository_id=" + operator }

// setUpSignOn gives the managers the provider's keys, so they never call the provider.
func (s *story) setUpSignOn() {
	s.must(s.as(admin, "oidc", "add", "forge", "--issuer", issuerURL, "--ttl", "12h", "--keys", s.file(string(s.provider.Keys()))))
	s.must(s.as(admin, "operator", "create", ci, "--role", "deployer", "--zone", shop, "--oidc", bindingOf(ci)))
}

// signOnCommand returns the login command that `oidc ls` shows, with a new token for the operator.
func (s *story) signOnCommand(operator string) ([]string, error) {
	out, err := s.save("issuer", "oidc", "ls", "--format", "{{.Audience}} {{.Login}}")
	if err != nil {
		return nil, err
	}
	audience, login, _ := strings.Cut(out, " wardenctl ")
	token := s.provider.Token(audience, map[string]any{"repository_id": operator, "sub": operator})
	return append(strings.Fields(login), "--id-token-file", s.file(token)), nil
}

// signOn logs in like a job on a new machine.
func (s *story) signOn(operator string) error {
	s.must("", os.RemoveAll(s.path(operator+signedOn)))
	args, err := s.signOnCommand(operator)
	if err == nil {
		_, err = s.as(operator+signedOn, args...)
	}
	return err
}

func (s *story) judgeQuota(facts) error {
	if err := s.signOn(ci); err != nil {
		return err
	}
	out, err := s.as(ci+signedOn, "service", "create", "--detach", "--name", "large", "--zone", shop, "--network", shop,
		"--replicas", itoa(taskQuota), "--constraint", "node.hostname==none", "host", "true")
	if err == nil || !strings.Contains(out, "quota") {
		return fmt.Errorf("service create beyond the quota = %q, want a refusal", out)
	}
	return nil
}
