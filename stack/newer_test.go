package stack

import (
	"testing"

	"warden"
	"warden/api"
)

// A manager of an older release finds nothing wrong with fields that it does not know, so the plan
// must not leave them to the managers' check.
func TestSettingsThatOlderManagersWouldIgnore(t *testing.T) {
	w := newWorldAt(t, warden.GuardVersion)
	w.before = func(_ string, request any) error {
		r, _ := request.(*api.CheckPlanRequest)
		for _, step := range r.GetSteps() {
			if spec := step.GetCreateService().GetSpec(); spec != nil && spec.Name != "app_plain" {
				t.Errorf("the managers are asked about service %s", spec.Name)
			}
		}
		return nil
	}
	same(t, "the problems", problemsOf(w.plan(`services:
  a: {image: registry.test/app, logging: {driver: journald}}
  b: {image: registry.test/app, volumes: ["local:/a", "share:/b", "share:/c"]}
  c: {image: registry.test/app, secrets: [{source: key, x-warden: {env: KEY}}]}
  d: {image: registry.test/app, x-warden: {identity: true, identity_audiences: [vault]}}
  plain: {image: registry.test/app, volumes: ["local:/a"], secrets: [key]}
volumes:
  local:
  share: {driver_opts: {type: nfs, device: ":/up", o: "addr=nas.example"}}
secrets:
  key: {environment: PASSWORD}`, Options{})), `
2 services.a.logging [unsupported] older managers would ignore the log driver
3 services.b.volumes[1] [unsupported] older managers would ignore the network share and use a local volume
4 services.c.secrets[0] [unsupported] older managers would ignore the secret's environment variable
5 services.d.x-warden [unsupported] older managers would ignore the audiences of the identity`)
}
