package clusterplan

import (
	"fmt"
	"slices"
	"strings"

	"warden/api"
	"warden/cmd/wardenctl/internal/clusterfile"
	"warden/cmd/wardenctl/internal/settings"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/namelist"
)

const widensMark = "  (widens access)"

// A line is a line of the plan's text.
type line struct {
	text   string
	widens bool
}

// String returns the plan as a diff with a summary, or "" if nothing differs.
func (p *Plan) String() string {
	var b strings.Builder
	for _, e := range p.entries {
		for _, l := range e.lines() {
			if b.WriteString(ui.Redact(ui.Clean(l.text))); l.widens {
				b.WriteString(widensMark)
			}
			b.WriteString("\n")
		}
	}
	for _, note := range p.notes {
		fmt.Fprintf(&b, "Note: %s.\n", ui.Clean(note))
	}
	if len(p.Steps) > 0 {
		fmt.Fprintf(&b, "\nPlan: %d to create, %d to change, %d to remove. %s access.\n", p.count(creates), p.count(updates),
			p.count(removes), namelist.Plural(p.Widenings(), "change widens", "changes widen"))
	}
	return b.String()
}

func (p *Plan) count(s sign) int {
	return len(where(p.entries, func(e *entry) bool { return e.sign == s }))
}

// Widenings counts the changes that an apply makes and that widen access.
func (p *Plan) Widenings() (n int) {
	for _, e := range p.entries {
		if e.sign != leaves {
			n += len(where(e.lines(), func(l line) bool { return l.widens }))
		}
	}
	return n
}

func (e *entry) lines() []line {
	lines := []line{{fmt.Sprintf("%s %s", e.sign, e.object), e.sign == creates && e.section != clusterfile.ZonesKey}}
	for _, c := range e.changes {
		key := c.Key
		if c.Service != "" {
			key = settings.Protect.Key + " " + c.Service + ": " + key
		}
		// The first line of a new issuer has the mark for all its settings.
		wider := c.Widens && (e.sign != creates || e.section != clusterfile.IssuersKey)
		for _, text := range c.Removed {
			if e.sign != creates || len(c.Added) == 0 {
				lines = append(lines, line{"    - " + key + ": " + text, wider && widensByRemoval(c)})
			}
		}
		for _, text := range c.Added {
			lines = append(lines, line{"    + " + key + ": " + text, wider && !widensByRemoval(c)})
		}
	}
	for _, remark := range e.remarks {
		lines = append(lines, line{text: "    " + remark})
	}
	return lines
}

// widensByRemoval reports whether the mark belongs on the removed texts, as in a list of limits.
func widensByRemoval(c settings.Change) bool {
	return len(c.Added) == 0 || slices.Contains([]string{"cap-drop", "name-prefix", "port-range", settings.Protect.Key}, c.Key)
}

// command returns a command of wardenctl that is safe to paste.
func command(words ...string) string {
	text := "`wardenctl"
	for _, word := range words {
		text += " " + ui.ShellValue(word)
	}
	return text + "`"
}

// howToSet says how to mend the difference in a setting that is only compared.
func howToSet(c settings.Change) (remarks []string) {
	const only = "is only compared; "
	switch c.Key {
	case "autolock", "trust-domain":
		return []string{only + "correct the file, or run `wardenctl swarm update --" + c.Key + "=" + ui.ShellValue(c.Added[0]) + "`"}
	case "company-dns", "company-client-auth":
		return []string{only + "correct the file" + howToGetCompanyCA(c)}
	case "backup-recipient":
		if len(c.Added) > 0 {
			remarks = append(remarks, only+"add each missing key with `wardenctl backup recipient add FILE`")
		}
		if len(c.Removed) > 0 {
			remarks = append(remarks,
				only+"correct the file, or run "+command(append([]string{"backup", "recipient", "rm"}, c.Removed...)...))
		}
		return remarks
	case "default-addr-pool":
		for _, pool := range c.Added {
			remarks = append(remarks, only+"run "+command("swarm", "update", "--addr-pool-add", pool))
		}
	}
	if len(c.Removed) > 0 {
		remarks = append(remarks, only+"a cluster keeps "+strings.Join(c.Removed, ", ")+" for good, so correct the file")
	}
	return remarks
}

// howToGetCompanyCA continues a remark with the commands that give the cluster the file's company
// CA.
func howToGetCompanyCA(c settings.Change) string {
	if flags := c.CompanyFlags(); len(flags) > 0 {
		return ", or have the output of " + command(append([]string{"identity", "company", "csr"}, flags...)...) +
			" signed, and run `wardenctl identity company install FILE...`"
	}
	if c.Key == "company-dns" {
		return ", or run `wardenctl identity company rm`, which takes the company certificates from all tasks"
	}
	return ", which names no domain in company-dns"
}

// howToSign returns the commands that put the changes into the charter of a guarded zone.
func howToSign(zone string, changes []settings.Change) (remarks []string) {
	for _, flags := range settings.ZoneUpdates(changes) {
		remarks = append(remarks, "the zone is guarded, so an owner must sign: "+
			command(slices.Concat([]string{"zone", "update"}, flags, []string{zone})...))
	}
	return remarks
}

func howToLogIn(o *api.Operator) []string {
	if len(o.OidcBindings)+len(o.Subjects) > 0 {
		return nil
	}
	return []string{"can log in after " + command("operator", "invite", o.Name)}
}
