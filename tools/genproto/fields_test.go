package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestAMissingRuleStopsTheGenerator changes one text in a copy of the real objects.proto.
func TestAMissingRuleStopsTheGenerator(t *testing.T) {
	in := func(message, field string) [2]string {
		return [2]string{"message " + message + " {", "message " + message + " {\n" + field + ";"}
	}
	for _, c := range []struct {
		edit [2]string
		want string
	}{
		{in("Container", `bool x = 22`), "Container.x needs one of the words: public private"},
		{in("Container", `bool x = 22 [(is) = "private audited since=13"]`), "Container.x needs one of the words: signed"},
		{in("Container", `bool x = 22 [(is) = "private signed since=13"]`), "Container.x needs one of the words: audited"},
		{in("Mount", `bool x = 13 [(is) = "private signed"]`), "Mount.x needs the word since=N"},
		{in("Cluster", `bool x = 21 [(is) = "global audited"]`), "Cluster.x needs the word since=N"},
		{in("TaskSpec", `bool x = 20 [(is) = "private signed audited since=13"]`), "TaskSpec.x needs one of the words: replaces"},
		{in("Service", `TaskNode x = 10 [(is) = "public"]`), "TaskNode.os needs one of the words: public"},
		{in("Mount", `TaskNode x = 13 [(is) = "private ignored since=13"]`), "TaskNode.os needs one of the words: public"},
		{in("OldRoot", `map<string, TaskNode> x = 5 [(is) = "obeyed"]`), "TaskNode.os needs one of the words: signed"},
		{in("Service", `bool x = 10 [(is) = "global"]`), "Service.x has a word that has no effect"},
		{in("Service", `bool x = 10 [(is) = "open"]`), `"open" is unknown`},
		{in("Service", `bool x = 10 [(is) = "public since=soon"]`), `"since=soon" is unknown`},
		{in("Mount", `bool x = 13 [(is) = "private signed since=0"]`), `"since=0" is unknown`},
		{in("Mount", `bool x = 13 [(is) = "private signed since=013"]`), `"since=013" is unknown`},
		{in("Service", `bool x = 10 [(is) = "private public"]`), `"public" contradicts`},
		{[2]string{`"1-4 public ignored"`, `"1-5 public ignored"`}, "the number 5, which no field has"},
		{[2]string{`"1-4 public ignored";`, `"1-5 public ignored"; bool x = 5;`}, "a new field states its own words"},
	} {
		dir := t.TempDir()
		paths, _ := filepath.Glob("../../api/*.proto")
		for _, path := range paths {
			text, err := os.ReadFile(path)
			if err == nil {
				edited := strings.Replace(string(text), c.edit[0], c.edit[1], 1)
				err = os.WriteFile(filepath.Join(dir, filepath.Base(path)), []byte(edited), 0o644)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if err := run([]string{dir}); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("run(%s) = %v, want an error with %q", c.edit[1], err, c.want)
		}
	}
}
