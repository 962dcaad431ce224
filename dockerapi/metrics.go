package dockerapi

import (
	"bufio"
	"context"
	"hash/crc32"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/internal/clients/finding"
)

// This file serves the metrics that carry names, which Docker's API does not have. They are here
// because this port already knows its callers, and Prometheus can use the same certificates. A
// scrape makes only reading calls in the caller's name, so it shows only the caller's zones, and
// changes nothing in the state or the audit log. Package metrics has the page without names.

var metricRoutes = []route{{pattern: "GET /metrics", handle: showMetrics}}

const (
	// usagePatience bounds how long a scrape waits for all nodes together. Prometheus gives up a
	// scrape after 10 s by default.
	usagePatience = 5 * time.Second
	usageNodesMax = 1000 // nodes that one call of Usage may name
)

// scrape collects the rows of one page.
type scrape struct {
	*request
	shard, shards uint32 // The page has the objects of shard number shard, counted from 1.

	services, secrets []row[*api.Line]
	nodes             []row[bool] // true if the usage of the node's tasks is missing
	tasks             []row[*api.TaskUsage]
	quotas            []row[*api.QuotaUse]
	findings          []row[int]
}

// collectors holds the parts of the page, by their names in the parameter collect.
var collectors = map[string]func(*scrape) error{
	"services": (*scrape).collectServices, "secrets": (*scrape).collectSecrets, "tasks": (*scrape).collectTasks,
	"zones": (*scrape).collectZones, "findings": (*scrape).collectFindings,
}

// showMetrics collects everything before it writes, so that Prometheus never takes a part of the
// page for the whole.
func showMetrics(r *request) error {
	s := &scrape{request: r, shard: 1, shards: 1}
	parts, err := s.parse(r.values)
	if err != nil {
		return err
	}
	for _, part := range parts {
		if err := collectors[part](s); err != nil {
			return err
		}
	}
	r.w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	w := bufio.NewWriterSize(r.w, pieceBytes)
	writeFamilies(w, serviceFamilies, s.services)
	writeFamilies(w, secretFamilies, s.secrets)
	writeFamilies(w, nodeFamilies, s.nodes)
	writeFamilies(w, taskFamilies, s.tasks)
	writeFamilies(w, quotaFamilies, s.quotas)
	writeFamilies(w, findingFamilies, s.findings)
	return w.Flush()
}

// parse reads the shard into s, and returns the parts that the query asks for.
func (s *scrape) parse(query url.Values) (parts []string, err error) {
	for name, values := range query {
		text := strings.Join(values, ",")
		switch name {
		case "collect":
			parts = strings.Split(text, ",")
			if slices.ContainsFunc(parts, func(part string) bool { return collectors[part] == nil }) {
				return nil, dockerError(http.StatusBadRequest, "invalid collect '%s': use findings, services, secrets, tasks or zones",
					warden.Clip(text))
			}
		case "shard":
			first, second, _ := strings.Cut(text, "/")
			shard, _ := strconv.ParseUint(first, 10, 32)
			shards, err := strconv.ParseUint(second, 10, 32)
			if s.shard, s.shards = uint32(shard), uint32(shards); err != nil || shard < 1 || shard > shards {
				return nil, dockerError(http.StatusBadRequest, "invalid shard '%s': write 2/3 for the second of three", warden.Clip(text))
			}
		default:
			return nil, dockerError(http.StatusBadRequest, "invalid parameter '%s': the metrics take collect and shard", warden.Clip(name))
		}
	}
	if parts == nil {
		return slices.Sorted(maps.Keys(collectors)), nil
	}
	slices.Sort(parts)
	return slices.Compact(parts), nil
}

// has reports whether the object is in the page's shard. All managers and releases must compute the
// same shard, because the shards of one cluster may come from different managers.
func (s *scrape) has(id string) bool { return crc32.ChecksumIEEE([]byte(id))%s.shards == s.shard-1 }

// each calls f with the lines of a list. It fails if the cluster has no leader. A stale replica
// could report lower counters, which Prometheus would take for a reset.
func (s *scrape) each(list *api.BrowseRequest, f func(*api.Line)) error {
	for piece, err := range replies(s.ctx, s.Control.Browse, list) {
		if err != nil {
			return err
		}
		for _, line := range piece.Lines {
			f(line)
		}
	}
	return nil
}

func (s *scrape) collectServices() error {
	return s.each(&api.BrowseRequest{Kind: api.Kind_KIND_SERVICE, Readiness: true}, func(l *api.Line) {
		if service := l.Object.GetService(); s.has(service.GetId()) {
			spec := service.GetSpec()
			s.services = append(s.services, newRow(l, "zone", spec.GetTask().GetZone(), "service", spec.GetName(),
				"stack", spec.GetLabels()[dockerspec.StackLabel], "mode", spec.GetMode().Word()))
		}
	})
}

func (s *scrape) collectSecrets() error {
	return s.each(&api.BrowseRequest{Kind: api.Kind_KIND_SECRET}, func(l *api.Line) {
		if secret := l.Object.GetSecret(); s.has(secret.GetId()) && (renews(l) || l.Renewal.GetNotAfterNs() != 0) {
			s.secrets = append(s.secrets, newRow(l, "secret", secret.GetName()))
		}
	})
}

func (s *scrape) collectZones() error {
	reply, err := s.Control.List(s.ctx, &api.ListRequest{Kind: api.Kind_KIND_ZONE})
	for _, u := range reply.GetQuotas() {
		if s.has(u.Zone) {
			s.quotas = append(s.quotas, newRow(u, "zone", u.Zone, "quota", u.Name))
		}
	}
	return err
}

// collectFindings counts the findings of the caller's status. They are all in the first shard.
func (s *scrape) collectFindings() error {
	if s.shard != 1 {
		return nil
	}
	status, err := s.Control.Status(s.ctx, &api.StatusRequest{})
	for _, f := range finding.Of(status).Series() {
		s.findings = append(s.findings, newRow(f.Count, "code", f.Code, "level", f.Level, "alert", f.Alert))
	}
	return err
}

// collectTasks asks the nodes of the shard. A task belongs to the shard of its node, so each node
// is asked for one shard only.
func (s *scrape) collectTasks() error {
	var ids []string
	places := map[string]int{} // in s.nodes, by node ID
	err := s.each(&api.BrowseRequest{Kind: api.Kind_KIND_NODE}, func(l *api.Line) {
		if n := l.Object.GetNode(); s.has(n.GetId()) {
			ids, places[n.GetId()] = append(ids, n.GetId()), len(s.nodes)
			s.nodes = append(s.nodes, newRow(true, "zone", n.GetZone(), "node", n.GetHostname(), "node_id", n.GetId()))
		}
	})
	if err != nil || len(ids) == 0 {
		return err
	}
	if s.shards == 1 || len(ids) > usageNodesMax {
		ids = nil // all nodes
	}
	ctx, cancel := context.WithTimeout(s.ctx, usagePatience)
	defer cancel()
	for usage, err := range replies(ctx, s.Control.Usage, &api.UsageRequest{Nodes: ids}) {
		if err != nil {
			// The remaining nodes count as silent, so that the alerts on services keep working.
			s.server.cfg.Logger.Debug("a scrape lacks the usage of some nodes", "caller", s.ID, "error", err)
			return s.ctx.Err()
		}
		if !s.has(usage.NodeId) {
			continue
		}
		if i, listed := places[usage.NodeId]; listed {
			s.nodes[i].of = usage.Error != ""
		}
		for _, t := range usage.Tasks {
			s.tasks = append(s.tasks, newRow(t, "zone", t.Zone, "service", t.ServiceName, "task", t.Name, "task_id", t.TaskId,
				"node", usage.Hostname))
		}
	}
	return nil
}
