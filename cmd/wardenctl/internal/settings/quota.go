package settings

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/cmd/wardenctl/internal/opt"
	"warden/internal/state/quota"
)

// zoneQuotas has only the zone's own limits. A limit that equals the cluster's default still
// counts, because it stays when that default changes.
var zoneQuotas = value{
	get: of(func(z *api.Zone) (texts []string) {
		for r, name := range quota.Names {
			if limit, own := z.GetQuotas()[name]; own {
				texts = append(texts, name+"="+formatLimit(quota.Resource(r), limit))
			}
		}
		return texts
	}),
	set: func(record proto.Message, text string) error { return setQuotas(&record.(*api.Zone).Quotas, nil, text) },
}

// defaultQuotas has every limit. An export leaves out those of a new cluster, so the export of an
// upgraded cluster says tasks=none and stored=none.
var defaultQuotas = value{
	get: of(func(c *api.Cluster) (texts []string) {
		for r, name := range quota.Names {
			texts = append(texts, name+"="+formatLimit(quota.Resource(r), limitOf(c, nil, name)))
		}
		return texts
	}),
	set: func(record proto.Message, text string) error {
		return setQuotas(&record.(*api.Cluster).DefaultQuotas, quota.Defaults(), text)
	},
}

// setQuotas changes the limits as the text says. usual has the limits for the word "default".
func setQuotas(limits *map[string]int64, usual map[string]int64, text string) error {
	change, err := opt.ParseQuotas(text)
	if err != nil {
		return err
	}
	for _, name := range change.Remove {
		if limit, ok := usual[name]; ok {
			change.Set[name] = limit
		}
	}
	*limits, err = quota.Changed(*limits, change)
	return err
}

// limitOf is like quota.Limit, for records from a file, which have no apply version.
func limitOf(c *api.Cluster, z *api.Zone, name string) int64 {
	for _, limits := range []map[string]int64{z.GetQuotas(), c.GetDefaultQuotas()} {
		if limit, ok := limits[name]; ok {
			return limit
		}
	}
	return quota.None
}

// formatLimit never rounds, unlike quota.Resource.Format.
func formatLimit(r quota.Resource, limit int64) string {
	switch {
	case limit < 0:
		return "none"
	case limit == 0 || r != quota.Memory && r != quota.Stored:
		return strings.TrimSuffix(r.Format(limit), "B")
	}
	unit := 0
	for ; limit%1024 == 0 && unit < 4; unit++ {
		limit /= 1024
	}
	return fmt.Sprintf("%d%c", limit, "bkmgt"[unit])
}
