package clusterfile

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"
	"google.golang.org/protobuf/proto"

	"warden/cmd/wardenctl/internal/settings"
	"warden/internal/clients/yamlfile"
	"warden/internal/lazy"
)

const header = `# The rules of a Warden cluster. A missing key means the default, and a list is the whole list.
# To see what this file would change: wardenctl swarm apply --dry-run FILE
`

// Format returns the file of a setup, without defaults, grants that end, and temporary operators.
// Equal setups give equal files, and each entry of a list has its own line. Pure.
func Format(s *Setup) []byte {
	var zones, issuers, operators []string
	for _, z := range byName(s.Zones) {
		var services []string
		for _, service := range byName(z.GetTaskPolicy().GetProtectedServices()) {
			services = append(services, object(service.Name, rows(settings.Allowance, service))...)
		}
		zones = append(zones, object(z.Name, append(rows(settings.Zone, z), block(settings.Protect.Key, services)...))...)
	}
	for _, issuer := range byName(s.Cluster.GetOidcIssuers()) {
		issuers = append(issuers, object(issuer.Name, rows(settings.Issuer, issuer))...)
	}
	for _, o := range slices.DeleteFunc(byName(s.Operators), Temporary) {
		operators = append(operators, object(o.Name, rows(settings.Operator, o))...)
	}
	out := bytes.NewBufferString(header)
	if id := s.Cluster.GetId(); id != "" {
		out.WriteString(ClusterKey + ": " + quoted(id) + "\n")
	}
	for _, section := range [][]string{
		block(SettingsKey, rows(settings.Cluster, s.Cluster)),
		object(ZonesKey, zones),
		block(IssuersKey, issuers),
		block(OperatorsKey, operators),
	} {
		if len(section) > 0 {
			out.WriteString("\n" + strings.Join(section, "\n") + "\n")
		}
	}
	return out.Bytes()
}

// byName returns a sorted copy of the list.
func byName[R interface{ GetName() string }](records []R) []R {
	return slices.SortedFunc(slices.Values(records), func(a, b R) int { return cmp.Compare(a.GetName(), b.GetName()) })
}

// rows returns the lines of the settings that differ from their defaults.
func rows(table settings.Table, record proto.Message) (all []string) {
	for _, row := range table {
		var lines []string
		for _, text := range row.Export(record) {
			switch row.Shape {
			case settings.One:
				lines = append(lines, pair(row.Key, text))
			case settings.List:
				lines = append(lines, "- "+quoted(text))
			case settings.Map:
				name, limit, _ := strings.Cut(text, "=")
				lines = append(lines, pair(name, limit))
			}
		}
		if row.Shape != settings.One {
			lines = block(row.Key, lines)
		}
		if row.Compared && len(lines) > 0 {
			lines[0] += " # only compared"
		}
		all = append(all, lines...)
	}
	return all
}

// block returns the key with the lines indented below it, or nothing if there are no lines.
func block(key string, lines []string) []string {
	if len(lines) == 0 {
		return nil
	}
	return object(key, lines)
}

// object is like block, but keeps a key without lines.
func object(key string, lines []string) []string {
	if len(lines) == 0 {
		return []string{quoted(key) + ": {}"}
	}
	all := []string{quoted(key) + ":"}
	for _, line := range lines {
		all = append(all, "  "+line)
	}
	return all
}

var (
	plainText = lazy.Regexp(`^[\w/]([-\w/.:=@+*,]*[\w/*])?$`)
	// literal matches the values that other programs write back as they are.
	literal = lazy.Regexp(`^(true|(0|[1-9]\d{0,8})(\.\d{0,2}[1-9])?)$`)
)

func pair(key, text string) string {
	if literal().MatchString(text) {
		return key + ": " + text
	}
	return key + ": " + quoted(text)
}

// quoted puts quotes around a text unless every parser reads it as that text. YAML has all the
// escapes of Go.
func quoted(text string) string {
	plain := yaml.Node{Kind: yaml.ScalarNode, Value: text}
	if plainText().MatchString(text) && plain.ShortTag() == "!!str" && yamlfile.Text(text).Style == 0 {
		return text
	}
	return strconv.Quote(text)
}
