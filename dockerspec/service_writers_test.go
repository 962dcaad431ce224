package dockerspec_test

import (
	"fmt"
	"strings"
	"testing"

	"warden/api"
	"warden/dockerspec"
)

func labelled(labels string) string { return webJSON("", "", `"Labels":{`+labels+`}`) }

// Each row updates the service that the row before it has stored.
func TestLabelsAboutWriters(t *testing.T) {
	var spec *api.ServiceSpec
	for _, step := range []struct{ posted, settings, shown string }{
		{`"warden.shared-writes":"yes"`, "false 0s true", `"warden.shared-writes":"yes"`},
		{``, "false 0s true", `"warden.shared-writes":"true"`},
		{`"warden.exclusive-lease":"60s"`, "true 1m0s false", `"warden.exclusive-lease":"60s"`},
		{``, "true 1m0s false", `"warden.exclusive-lease":"1m0s"`},
		{`"warden.exclusive":"true"`, "true 1m0s false", `"warden.exclusive":"true","warden.exclusive-lease":"1m0s"`},
		{`"warden.exclusive-lease":"0"`, "true 0s false", `"warden.exclusive":"true","warden.exclusive-lease":"0"`},
		{`"warden.exclusive":"false"`, "false 0s false", `"warden.exclusive":"false"`},
		{``, "false 0s false", ``},
	} {
		spec = accept(t, labelled(step.posted), spec)
		settings := fmt.Sprint(spec.Task.Exclusive, spec.Task.Lease(), spec.SharedWrites)
		shown := toJSON(t, dockerspec.FormatServiceSpec(spec, false).Labels)
		if settings != step.settings || shown != "{"+step.shown+"}" || len(spec.Labels) > 0 {
			t.Errorf("posting {%s} gives the settings %s, shows %s and stores the labels %v, want %s, {%s} and none",
				step.posted, settings, shown, spec.Labels, step.settings, step.shown)
		}
	}
}

// A client that posts back what it has read must not undo a change by wardenctl.
func TestLabelsAboutWritersNeverLie(t *testing.T) {
	spec := accept(t, labelled(`"warden.exclusive":"false","warden.exclusive-lease":"0"`), nil)
	spec.Task.Exclusive, spec.Labels = true, map[string]string{dockerspec.SharedWritesLabel: "true"}
	const want = `{"warden.exclusive":"true","warden.exclusive-lease":"0"}`
	if got := toJSON(t, dockerspec.FormatServiceSpec(spec, false).Labels); got != want {
		t.Errorf("the shown labels = %s, want %s", got, want)
	}
}

func TestRefusedLabelsAboutWriters(t *testing.T) {
	exclusive := accept(t, labelled(`"warden.exclusive":"true"`), nil)
	for posted, want := range map[string]string{
		labelled(`"warden.exclusive":""`):                                    "write true or false",
		labelled(`"warden.exclusive-lease":"60"`):                            "write a duration",
		labelled(`"warden.exclusive-lease":"1s"`):                            "out of range",
		labelled(`"warden.exclusive":"no","warden.exclusive-lease":"1m"`):    "only an exclusive service",
		labelled(`"warden.shared-writes":"true"`):                            "cannot both",
		labelled(`"Warden.exclusive_lease":"1m"`):                            "write warden.exclusive-lease",
		webJSON(`"Labels":{"warden.exclusive":"true"}`, "", `"Labels":null`): "put it below `deploy`",
	} {
		_, found := dockerspec.ParseService(fromJSON(t, posted), exclusive, dockerspec.Options{})
		if len(found) != 1 || !found[0].Refusal || !strings.Contains(found[0].String(), want) {
			t.Errorf("ParseService(%s) finds %v, want one refusal with %q", posted, found, want)
		}
	}
}
