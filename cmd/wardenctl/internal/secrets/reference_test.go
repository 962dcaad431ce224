package secrets

import (
	"cmp"
	"testing"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/taskspec"
)

// Each text parses to its reference; nil means that the text is refused.
func TestParseSecretReference(t *testing.T) {
	for text, want := range map[string]*api.SecretReference{
		"db":                      {SecretName: "db"},
		"source=db":               {SecretName: "db"},
		"src=db,target=password":  {SecretName: "db", Target: "password"},
		"source=db,uid=5,gid=6":   {SecretName: "db", Uid: 5, Gid: 6},
		"mode=0440,source=db":     {SecretName: "db", Mode: 0o440},
		"db@3":                    {SecretName: "db", Version: 3},
		"source=db@12,target=x":   {SecretName: "db", Version: 12, Target: "x"},
		"db@":                     nil,
		"db@0":                    nil,
		"db@03":                   nil,
		"db@-1":                   nil,
		"@3":                      nil,
		"db@3@4":                  nil,
		"source=db@x":             nil,
		"db@18446744073709551616": nil,
		"":                        nil,
		"target=x":                nil,
		"source=":                 nil,
		"db,target=x":             nil,
		"source=a,source=b":       nil,
		"source=a,src=b":          nil,
		"source=a,uid=-1":         nil,
		"source=a,uid=4294967296": nil,
		"source=a,mode=888":       nil,
		"source=a,mode=0":         nil,
		"source=a,mode=4755":      nil,
		"source=a,colour=red":     nil,

		"source=a,env=DB":                   {SecretName: "a", Env: "DB"},
		"source=a,env=":                     nil,
		"source=a,on-change=restart":        {SecretName: "a", OnChange: api.OnChange_ON_CHANGE_RESTART},
		"source=a,on-change=none":           {SecretName: "a", OnChange: api.OnChange_ON_CHANGE_NONE},
		"source=a,on-change=signal:HUP":     {SecretName: "a", OnChange: api.OnChange_ON_CHANGE_SIGNAL, Signal: "SIGHUP"},
		"source=a,on-change=Signal:sigusr1": {SecretName: "a", OnChange: api.OnChange_ON_CHANGE_SIGNAL, Signal: "SIGUSR1"},
		"source=a,on-change=signal:1":       {SecretName: "a", OnChange: api.OnChange_ON_CHANGE_SIGNAL, Signal: "SIGHUP"},
		"source=a,on-change=signal":         nil,
		"source=a,on-change=signal:":        nil,
		"source=a,on-change=signal:NONE":    nil,
		"source=a,on-change=none:HUP":       nil,
		"source=a,on-change=reload":         nil,
		"source=a@2,on-change=none":         nil,
	} {
		got, err := ParseReference(text)
		if (err == nil) != (want != nil) || want != nil && !proto.Equal(got, want) {
			t.Errorf("parseSecretReference(%q) = %v, %v, want %v", text, got, err, want)
		}
	}
}

func TestFollowingIsTheInverse(t *testing.T) {
	for text, want := range map[string]string{
		"db@3":                  "db",
		"source=db@3,target=db": "db",
		"source=db@3,target=x":  "source=db,target=x,uid=0,gid=0,mode=0400",
		"source=db,target=db,uid=5,gid=6,mode=0440": "source=db,target=db,uid=5,gid=6,mode=0440",
	} {
		ref, err := ParseReference(text)
		if err != nil {
			t.Fatal(err)
		}
		// as the daemon does
		ref.Target, ref.Mode = cmp.Or(ref.Target, ref.SecretName), cmp.Or(ref.Mode, taskspec.SecretFileMode)
		got := Following(ref, &api.TaskSpec{})
		again, err := ParseReference(got)
		if got != want || err != nil {
			t.Errorf("following(%s) = %s, %v, want %s", text, got, err, want)
		}
		ref.Version, again.Target, again.Mode = 0, cmp.Or(again.Target, again.SecretName), cmp.Or(again.Mode, taskspec.SecretFileMode)
		if !proto.Equal(ref, again) {
			t.Errorf("following(%s) means %v", text, again)
		}
	}
}

// Under ordinary confinement the default mode is 0444, so the bare name would widen a mode of 0400.
func TestFollowingKeepsTheMode(t *testing.T) {
	ordinary := &api.TaskSpec{Container: &api.Container{Confinement: api.Confinement_CONFINEMENT_ORDINARY}}
	for mode, want := range map[uint32]string{0o400: "source=db,target=db,uid=0,gid=0,mode=0400", 0o444: "db"} {
		if got := Following(&api.SecretReference{SecretName: "db", Target: "db", Mode: mode}, ordinary); got != want {
			t.Errorf("following(mode %04o) = %s, want %s", mode, got, want)
		}
	}
}
