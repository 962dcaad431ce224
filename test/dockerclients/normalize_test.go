package dockerclients

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// accidents lists the text that differs even between two Swarms, such as IDs and times, and the
// placeholder for each.
var accidents = []struct {
	pattern *regexp.Regexp
	with    string
}{
	{regexp.MustCompile(`(?s)-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----`), "CERTIFICATE"},
	{regexp.MustCompile(`\b[A-Z]+(TKN|KEY)-1-\S+`), "TOKEN"},
	{regexp.MustCompile(`\b[0-9a-f]{64}\b`), "HASH"},
	{regexp.MustCompile(`\b[0-9a-z]{25}\b`), "ID"},
	{regexp.MustCompile(`(?m)(^|\.|"ID":")[0-9a-z]{12}($|[ @:"])`), "${1}ID$2"},
	{regexp.MustCompile(`\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?(Z| \+0000 (UTC|utc)|[+-]\d\d:\d\d)`), "TIME"},
	{regexp.MustCompile(`(?i)(less than a second|about a minute|\d+ (second|minute)s?) ago`), "AGO"},
	{regexp.MustCompile(`\b10\.66\.0\.\d+`), "NODE-ADDRESS"},
	{regexp.MustCompile(`((Index|PID) = )[1-9]\d*`), "${1}N"},
	{regexp.MustCompile(`((Addr|Addresses\.\d|Subnet|Gateway) = ")\d+\.\d+\.\d+\.\d+`), "${1}ADDRESS"},
	{regexp.MustCompile(`((?:Issuer ?Public ?Key|Issuer ?Subject)(:| =))\s*\S+`), "$1 BASE64"},
	{regexp.MustCompile(`[ \t]+`), " "},
}

var (
	// passing matches the lines of a progress display that depend on the moment of each poll.
	passing = regexp.MustCompile(`^(\d+/\d+:|ID:( (new|allocated|pending|assigned|accepted|preparing|ready|starting|running|complete))?$|verify: Waiting|job progress:|(active|completed) tasks:|rollback: (manually|update rolled)|$)`)
	// summary matches the lines of a progress display of which only the last one counts.
	summary = regexp.MustCompile(`^overall progress:`)
)

// normalize returns the lines of a result without their accidents. Lines of standard error begin
// with "stderr:". An indented JSON array, which is what inspect prints, becomes one line per value.
func normalize(r result) (lines []string) {
	var objects []any
	if json.Unmarshal([]byte(r.stdout), &objects) == nil && len(objects) == 1 {
		r.stdout = strings.Join(flatten("", objects[0]), "\n")
	}
	for _, a := range accidents {
		r.stdout, r.stderr = a.pattern.ReplaceAllString(r.stdout, a.with), a.pattern.ReplaceAllString(r.stderr, a.with)
	}
	for line := range strings.Lines(r.stdout) {
		line = strings.TrimSpace(line)
		if summary.MatchString(line) {
			lines = slices.DeleteFunc(lines, summary.MatchString)
		}
		if !passing.MatchString(line) {
			lines = append(lines, line)
		}
	}
	for line := range strings.Lines(r.stderr) {
		if line = strings.TrimSpace(line); line != "" {
			lines = append(lines, "stderr: "+line)
		}
	}
	return lines
}

// flatten returns a line "PATH = VALUE" for each value. An empty object or array is a value too,
// because clients such as Ansible tell it from null.
func flatten(path string, value any) (lines []string) {
	switch v := value.(type) {
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(v)) {
			lines = append(lines, flatten(strings.TrimPrefix(path+"."+key, "."), v[key])...)
		}
	case []any:
		for i, element := range v {
			lines = append(lines, flatten(fmt.Sprintf("%s.%d", path, i), element)...)
		}
	}
	if lines == nil {
		text, _ := json.Marshal(value)
		lines = []string{path + " = " + string(text)}
	}
	return lines
}
