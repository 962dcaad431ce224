package ui

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/opt"
	"warden/dockerview"
)

// PrettyFormat is the --format that --pretty stands for, as in Docker.
const PrettyFormat = "pretty"

// Fact is one line of --pretty output. It has a label, and the path of its value in the JSON that
// inspect prints. A value that is not set gets no line.
type Fact struct {
	label string           // if empty, the path is the label
	path  string           // if empty, the value is the object itself
	text  func(any) string // formats the value; the default is textOf
	// nested facts of the value, or of each element of a list; empty but not nil: all fields
	below []Fact
	// shorten, unless it is nil, returns the elements to show in place of those of the list.
	shorten func([]dockerview.Object) []dockerview.Object
}

// The facts of each kind use Docker's order and labels. Facts that only Warden has stand next to
// related ones.
var (
	ServiceFacts = []Fact{
		{path: "ID"},
		{label: "Name", path: "Spec.Name"},
		{label: "Labels", path: "Spec.Labels"},
		{label: "Service Mode", path: "Spec.Mode", text: memberName},
		{label: " Replicas", path: "Spec.Mode.Replicated.Replicas"},
		{label: " Total Completions", path: "Spec.Mode.ReplicatedJob.TotalCompletions"},
		{label: " Max Concurrent", path: "Spec.Mode.ReplicatedJob.MaxConcurrent"},
		{label: " Running", path: "UpdateStatus.Running"},
		{label: " Completed", path: "UpdateStatus.Completed", text: notZero},
		{path: "UpdateStatus",
			below: []Fact{{path: "State"}, {label: "Started", path: "StartedAt"}, {label: "Ended", path: "CompletedAt"}, {path: "Message"}}},
		{label: "Schedule", path: "Spec.Schedule", below: []Fact{{path: "Every"}, {path: "Cron"}, {label: "Time Zone", path: "TimeZone"}}},
		{label: "Job Timeout", path: "Spec.TaskTemplate.JobTimeout"},
		{label: "Makes", path: "Spec.TaskTemplate.Makes", below: []Fact{{path: "Secrets"}, {path: "Seed"}, {path: "Timeout"}}},
		{path: "Rounds", below: []Fact{{label: "Last begun", path: "BegunAt"}, {label: "Last success", path: "SucceededAt"},
			{path: "Failures", text: notZero}, {path: "Owed", text: notZero}, {path: "Message"},
			{label: "Problem at the last eviction", path: "EvictionProblem"}}},
		{label: "Placement", path: "Spec.TaskTemplate.Placement", below: []Fact{{path: "Zone"}, {path: "Constraints"},
			{label: "Preferences", path: "Preferences.Spread.SpreadDescriptor", text: spreads},
			{label: "Max Replicas Per Node", path: "MaxReplicas", text: notZero},
			{path: "Affinities"}, {label: "Anti-Affinities", path: "AntiAffinities"}, {path: "Strategy"}}},
		{label: "UpdateConfig", path: "Spec.UpdateConfig", below: policyFacts("Update order")},
		{label: "RollbackConfig", path: "Spec.RollbackConfig", below: policyFacts("Rollback order")},
		{label: "ContainerSpec", path: "Spec.TaskTemplate.ContainerSpec", below: containerFacts},
		{label: "Mounts", path: "Spec.TaskTemplate.ContainerSpec.Mounts", below: mountFacts},
		{label: "Exclusive", path: "Spec.TaskTemplate.Exclusive", text: yesNo},
		{label: " Lease", path: "Spec.TaskTemplate.ExclusiveLease"},
		{label: "Shared Writes", path: "Spec.SharedWrites", text: yesNo},
		{label: "Configs", path: "Spec.TaskTemplate.ContainerSpec.Configs", below: fileFacts("ConfigName")},
		{label: "Secrets", path: "Spec.TaskTemplate.ContainerSpec.Secrets", below: append(fileFacts("SecretName"), Fact{path: "Env"})},
		{label: "Identity", path: "Spec.TaskTemplate.Identity", below: []Fact{{path: "Dir"}, {path: "UID"}, {path: "GID"},
			{label: "Key Mode", path: "Mode", text: octal}, {path: "Signal"}, {label: "On Change", path: "OnChange"},
			{label: "DNS Names", path: "DNSNames"}, {path: "Audiences"}, {label: "Token Files", path: "TokenFiles"}}},
		{label: "Reload Command", path: "Spec.TaskTemplate.ReloadCommand", text: words},
		{label: "Log Driver", path: "Spec.TaskTemplate.LogDriver", below: []Fact{{path: "Name"}, {label: "LogOpts", path: "Options"}}},
		{label: "Resources", path: "Spec.TaskTemplate.Resources",
			below: []Fact{{path: "Reservations", below: resourceFacts}, {path: "Limits", below: resourceFacts}}},
		{label: "Networks", path: "Spec.TaskTemplate.Networks.Name"},
		{label: "Host Name", path: "Endpoint.Hostname"},
		{label: "Endpoint Mode", path: "Spec.EndpointSpec.Mode"},
		{label: "Ports", path: "Endpoint.Ports", shorten: portRanges,
			below: []Fact{{path: "PublishedPort"}, {path: "Protocol"}, {path: "TargetPort"}, {path: "PublishMode"}, {path: "Zones"}}},
		{label: "Healthcheck", path: "Spec.TaskTemplate.ContainerSpec.Healthcheck",
			below: []Fact{{path: "Interval"}, {path: "Retries", text: notZero},
				{path: "StartPeriod"}, {path: "StartInterval"}, {path: "Timeout"}, {path: "Test", text: words}}},
	}
	NodeFacts = []Fact{
		{path: "ID"},
		{label: "Labels", path: "Spec.Labels"},
		{path: "Hostname"},
		{label: "Joined at", path: "CreatedAt"},
		{path: "Role", text: titled},
		{label: "Zone", path: "Spec.Zone"},
		{label: "Zone Move", path: "ZoneMove.Message"},
		{label: "Status", below: []Fact{{label: "State", path: "Status.State", text: titled}, {label: "Message", path: "Status.Message"},
			{label: "Availability", path: "Spec.Availability", text: titled},
			{label: "Address", path: "Status.Addr"}, {label: "May still have", path: "Status.KeptSecrets"}}},
		{label: "Manager Status", path: "ManagerStatus", below: []Fact{{label: "Address", path: "Addr"},
			{label: "Raft Status", path: "Reachability", text: titled}, {path: "Leader", text: yesNo}}},
		{label: "Platform", path: "Description.Platform", below: []Fact{{label: "Operating System", path: "OS"}, {path: "Architecture"}}},
		{label: "Resources", path: "Description.Resources",
			below: []Fact{{label: "CPUs", path: "NanoCPUs", text: cpus}, {label: "Memory", path: "MemoryBytes", text: memory}, genericFact}},
		{label: "Abilities", path: "Description.Abilities", below: []Fact{{path: "Image"}, {path: "Executor"}, {path: "Trouble"}}},
		{label: "Engine Version", path: "Description.Engine.EngineVersion"},
		{label: "Engine Labels", path: "Description.Engine.Labels"},
		{path: "Certificate", below: []Fact{{label: "Valid until", path: "NotAfter"}}},
		{label: "Key", path: "Description.Key", text: ownWord},
	}
	SecretFacts = []Fact{
		{path: "ID"},
		{label: "Name", path: "Spec.Name"},
		{label: "Version", path: "CurrentVersion"},
		{label: "Labels", path: "Spec.Labels"},
		{label: "Zones", path: "Spec.Zones"},
		{label: "Registry", path: "Spec.Login.Registry"},
		{label: "User", path: "Spec.Login.User"},
		{label: "Generated", path: "Spec.Generated", below: []Fact{{path: "Length"}, {path: "Alphabet"},
			{label: "Rotated every", path: "RotateEvery"}}},
		{label: "Created at", path: "CreatedAt"},
		{label: "Updated at", path: "UpdatedAt"},
		{path: "Versions", below: []Fact{{path: "Version"}, {label: "Created at", path: "CreatedAt"}, {path: "Services"}, {path: "Tasks"},
			{label: "On nodes that are down", path: "DownNodes"}}},
	}
	TaskFacts = []Fact{
		{path: "ID"},
		{path: "Name"},
		{label: "Service", path: "ServiceName"},
		{label: "Node ID", path: "NodeID"},
		{label: "Zone", path: "Spec.Placement.Zone"},
		{label: "Created at", path: "CreatedAt"},
		{label: "Desired State", path: "DesiredState", text: titled},
		{path: "Status", below: []Fact{{path: "State", text: titled}, {label: "Since", path: "Timestamp"}, {path: "Message"},
			{label: "Error", path: "Err"}, {label: "Exit Code", path: "ExitCode", text: notZero}, {path: "Health"}}},
		{label: "Node down since", path: "AbsentSince"},
		{path: "Restarts", text: notZero},
		{path: "Address"},
		{label: "Slot Name", path: "SlotName"},
		{path: "Reloading", below: []Fact{{label: "Read certificate expires", path: "ReadCertificateExpires"},
			{label: "Bundle unread", path: "BundleUnread"}, {label: "Command failure", path: "CommandFailure"},
			{label: "Command output", path: "CommandOutput"}, {path: "Unwatched"}}},
		{label: "ContainerSpec", path: "Spec.ContainerSpec", below: containerFacts},
		{label: "Mounts", path: "Spec.ContainerSpec.Mounts", below: mountFacts},
		{label: "Configs", path: "Spec.ContainerSpec.Configs", below: fileFacts("ConfigName")},
		{label: "Secrets", path: "Spec.ContainerSpec.Secrets", below: fileFacts("SecretName")},
		{label: "Networks", path: "Spec.Networks.Name"},
	}
	containerFacts = []Fact{{path: "Image"}, {path: "Command", text: words}, {path: "Args", text: words},
		{path: "Env", text: words}, {path: "Dir"}, {path: "User"}}
	mountFacts    = []Fact{{path: "Target"}, {path: "Source"}, {path: "ReadOnly"}, {path: "Type"}}
	resourceFacts = []Fact{{label: "CPU", path: "NanoCPUs", text: cpus}, {label: "Memory", path: "MemoryBytes", text: memory},
		{path: "Pids", text: notZero}, genericFact}
	genericFact = Fact{label: "Generic", path: "GenericResources", text: genericCounts}
)

// ownWord marks a text that only the node vouches for.
func ownWord(v any) string {
	if v == "" {
		return ""
	}
	return textOf(v) + ", by the node's own word"
}

func policyFacts(order string) []Fact {
	return []Fact{{path: "Parallelism"}, {path: "Delay"}, {label: "On failure", path: "FailureAction"},
		{label: "Monitoring Period", path: "Monitor"},
		{label: "Max failure ratio", path: "MaxFailureRatio"}, {label: order, path: "Order"}}
}

func fileFacts(source string) []Fact {
	return []Fact{{label: "Target", path: "File.Name"}, {label: "Source", path: source}, {path: "Version", text: notZero}}
}

// PrettyFlag adds --pretty, which conflicts with --format.
func PrettyFlag(cmd *cobra.Command, format *string, help string) {
	pretty := cmd.Flags().Bool("pretty", false, help)
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		if *pretty && *format != "" {
			return opt.Usage(cmd, "give --pretty or --format, not both")
		}
		if *pretty {
			*format = PrettyFormat
		}
		return nil
	}
}

// writeFacts prints the facts of each object, one a line, and an empty line between objects.
func writeFacts(w io.Writer, objects []dockerview.Object, facts []Fact) error {
	var b strings.Builder
	for i, o := range objects {
		if i > 0 {
			b.WriteByte('\n')
		}
		lines := factLines(o, facts)
		width := 0
		for _, l := range lines {
			width = max(width, utf8.RuneCountInString(l[0]))
		}
		for _, l := range lines {
			b.WriteString(strings.TrimRight(fmt.Sprintf("%-*s %s", width, l[0], l[1]), " ") + "\n")
		}
	}
	_, err := io.WriteString(w, b.String())
	return WriteFailed(err)
}

// factLines returns the label and value of each line. This function and those below are pure.
func factLines(o dockerview.Object, facts []Fact) (lines [][2]string) {
	if len(facts) == 0 {
		facts = allFacts(o)
	}
	for _, f := range facts {
		v, label := valueAt(o, f.path), cmp.Or(f.label, f.path)+":"
		if v == nil {
			continue
		}
		if f.below == nil {
			text := textOf
			if f.text != nil {
				text = f.text
			}
			if s := text(v); s != "" {
				lines = append(lines, [2]string{label, Clean(s)})
			}
			continue
		}
		list, isList := v.([]dockerview.Object)
		if one, ok := v.(dockerview.Object); ok {
			list = []dockerview.Object{one}
		}
		if f.shorten != nil {
			list = f.shorten(list)
		}
		var below [][2]string
		for _, each := range list {
			for i, l := range factLines(each, f.below) {
				indent := " "
				if isList && i > 0 { // the first line begins an element
					indent = "  "
				}
				below = append(below, [2]string{indent + l[0], l[1]})
			}
		}
		if len(below) > 0 {
			lines = append(append(lines, [2]string{label}), below...)
		}
	}
	return lines
}

// allFacts returns a fact for each field of the object, except the record's version.
func allFacts(o dockerview.Object) (facts []Fact) {
	for _, m := range o {
		switch m.Value.(type) {
		case dockerview.Object, []dockerview.Object:
			if m.Key != "Version" {
				facts = append(facts, Fact{path: m.Key, below: []Fact{}})
			}
		default:
			facts = append(facts, Fact{path: m.Key})
		}
	}
	return facts
}

// valueAt returns the value at the path, or nil. If the path passes through a list, it returns the
// texts of all elements.
func valueAt(v any, path string) any {
	if path == "" {
		return v
	}
	switch v := v.(type) {
	case dockerview.Object:
		name, rest, _ := strings.Cut(path, ".")
		if i := slices.IndexFunc(v, func(m dockerview.Member) bool { return m.Key == name }); i >= 0 {
			return valueAt(v[i].Value, rest)
		}
	case []dockerview.Object:
		texts := make([]string, len(v))
		for i, each := range v {
			texts[i] = textOf(valueAt(each, path))
		}
		return texts
	}
	return nil
}

func textOf(v any) string {
	switch v := v.(type) {
	case nil:
		return ""
	case []string:
		return strings.Join(v, ", ")
	case map[string]string:
		return LabelText(v)
	}
	return fmt.Sprint(v)
}

func titled(v any) string { return Title(textOf(v)) }

func octal(v any) string { return fmt.Sprintf("%04o", v) }

func notZero(v any) string {
	if s := textOf(v); s != "0" {
		return s
	}
	return ""
}

func yesNo(v any) string {
	if v == true {
		return "Yes"
	}
	return "No"
}

func words(v any) string {
	list, _ := v.([]string)
	return strings.Join(list, " ")
}

func spreads(v any) string {
	keys, _ := v.([]string)
	all := make([]string, len(keys))
	for i, key := range keys {
		all[i] = "spread=" + key
	}
	return textOf(all)
}

// genericCounts returns generic resources as --generic-resource takes them.
func genericCounts(v any) string {
	list, _ := v.([]dockerview.Object)
	all := make([]string, len(list))
	for i, o := range list {
		all[i] = fmt.Sprintf("%v=%v", valueAt(o, "DiscreteResourceSpec.Kind"), valueAt(o, "DiscreteResourceSpec.Value"))
	}
	return textOf(all)
}

// memberName returns the name of the one member that an object has, such as "Replicated".
func memberName(v any) string {
	if o, _ := v.(dockerview.Object); len(o) > 0 {
		return o[0].Key
	}
	return ""
}

func cpus(v any) string {
	n, _ := v.(int64)
	return notZero(strconv.FormatFloat(float64(n)/1e9, 'f', -1, 64))
}

// memory formats a number of bytes in the syntax of --limit-memory, such as "512MiB". It returns ""
// for 0.
func memory(v any) string {
	n, _ := v.(int64)
	size, unit := float64(n), 0
	for ; size >= 1024 && unit < 4; unit++ {
		size /= 1024
	}
	if n == 0 {
		return ""
	}
	return fmt.Sprintf("%.4g%s", size, []string{"B", "KiB", "MiB", "GiB", "TiB"}[unit])
}

// portRanges joins consecutive ports of a long list into one element, whose numbers are ranges.
// Pure.
func portRanges(ports []dockerview.Object) (joined []dockerview.Object) {
	if len(ports) <= warden.FewPortsMax {
		return ports
	}
	number := func(p dockerview.Object, key string) uint32 { n, _ := valueAt(p, key).(uint32); return n }
	follows := func(p, before dockerview.Object, step uint32) bool {
		return number(p, "PublishedPort") == number(before, "PublishedPort")+1 &&
			number(p, "TargetPort") == number(before, "TargetPort")+step &&
			!slices.ContainsFunc([]string{"Protocol", "PublishMode", "Zones"}, func(key string) bool {
				return textOf(valueAt(p, key)) != textOf(valueAt(before, key))
			})
	}
	for len(ports) > 0 {
		n := 1
		for _, step := range []uint32{1, 0} { // a range of targets, or one target for all
			for n < len(ports) && follows(ports[n], ports[n-1], step) {
				n++
			}
			if n > 1 {
				break
			}
		}
		first := slices.Clone(ports[0])
		for i, m := range first {
			if from, to := number(first, m.Key), number(ports[n-1], m.Key); from != to {
				first[i].Value = fmt.Sprintf("%d-%d", from, to)
			}
		}
		joined, ports = append(joined, first), ports[n:]
	}
	return joined
}

// PrettyConfig formats a config, including its content if the content is text. Pure.
func PrettyConfig(s *api.Secret, v *api.SecretVersion) string {
	var b strings.Builder
	line := func(key, value string) { fmt.Fprintf(&b, "%-12s %s\n", key+":", Clean(value)) }
	line("ID", s.GetId())
	line("Name", s.GetName())
	line("Version", fmt.Sprint(v.GetVersion()))
	line("Labels", LabelText(s.GetLabels()))
	line("Zones", strings.Join(s.GetZones(), ","))
	if driver := s.GetTemplateDriver(); driver != "" {
		line("Templating", driver)
	}
	line("Created at", dockerview.Stamp(s.GetMeta().GetCreatedNs()))
	line("Updated at", dockerview.Stamp(v.GetMeta().GetCreatedNs()))
	if len(v.GetData()) == 0 {
		line("Data", fmt.Sprintf("%d bytes that you may not read", v.GetSizeBytes()))
		return b.String()
	}
	if !utf8.Valid(v.GetData()) || bytes.ContainsRune(v.GetData(), 0) {
		line("Data", fmt.Sprintf("%d bytes that are not UTF-8 text; `wardenctl config inspect --format '{{.Spec.Data}}' %s@%d | base64 "+
			"-d` writes them", len(v.GetData()), s.GetName(), v.GetVersion()))
		return b.String()
	}
	fmt.Fprintf(&b, "Data:\n%s", CleanLines(string(v.GetData())))
	return b.String()
}
