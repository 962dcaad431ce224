package main

import (
	"context"
	"regexp"
	"strings"

	"warden"
	"warden/api"
)

// configVersion looks up NAME[@VERSION]. It fetches the data only if the format shows the data,
// because the audit log records each read. An operator who may not read the data gets the rest with
// a warning, unless the format asks for the data.
func configVersion(c *cli, ctx context.Context, d *daemon, ref, format string) (*api.SecretVersion, error) {
	whole := format == "" || format == prettyFormat
	r := &api.ListRequest{Kind: api.Kind_KIND_CONFIG_VERSION, References: []string{ref}, NoData: !whole && !showsData(format)}
	reply, err := d.control.List(ctx, r)
	if refused := api.FromError(err); whole && warden.CodeOf(refused) == warden.CodeDenied {
		r.NoData = true
		if reply, err = d.control.List(ctx, r); err == nil {
			c.warn("the content is left out: %s", refused)
		}
	}
	if err != nil {
		return nil, err
	}
	versions := pick(reply, (*api.Object).GetConfigVersion)
	if len(versions) != 1 {
		return nil, noObject("config", ref)
	}
	return versions[0], nil
}

// otherField matches an action that prints one field of a config other than its data.
var otherField = regexp.MustCompile(`\{\{ *(json +)?\.(ID|Version|Versions|CreatedAt|UpdatedAt|CurrentVersion|DataVersion|Spec\.(Name|Labels|Zones|Templating))(\.\w+)* *\}\}`)

// showsData reports whether a --format can show a config's data. In doubt it says yes. Pure.
func showsData(format string) bool {
	return !otherField.MatchString(format) || strings.Contains(otherField.ReplaceAllString(format, ""), "{{")
}
