package dockerspec

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
)

const (
	constraintFlag = "-e constraint"
	affinityFlag   = "-e affinity"
)

// filterExpr is a constraint or an affinity of standalone Swarm, such as storage==ssd.
type filterExpr struct {
	flag           string // for findings
	key, op, value string // op is == or !=
}

// filters reads where the container may run. Standalone Swarm took constraints and affinities from
// the environment, and from two labels that hold lists in JSON.
func (p *containerParser) filters() {
	var constraints, affinities []string
	list := func(label string, to *[]string) {
		if text, ok := p.config.Labels[label]; ok && json.Unmarshal([]byte(text), to) != nil {
			p.refuse("--label "+label, "the value is not a list of texts in JSON", `write ["KEY==VALUE"]`)
		}
	}
	list("com.docker.swarm.constraints", &constraints)
	list("com.docker.swarm.affinities", &affinities)
	for _, variable := range p.config.Env {
		if text, ok := strings.CutPrefix(variable, "constraint:"); ok {
			constraints = append(constraints, text)
		} else if text, ok := strings.CutPrefix(variable, "affinity:"); ok {
			affinities = append(affinities, text)
		} else {
			p.variables = append(p.variables, variable)
		}
	}
	p.platform()
	if !p.fits(constraintFlag, len(constraints), warden.ConstraintsMax) || !p.fits(affinityFlag, len(affinities), warden.ConstraintsMax) {
		return
	}
	var nodes []*api.Node
	if len(constraints) > 0 && p.asked.Nodes != nil {
		all, err := p.asked.Nodes()
		p.report(constraintFlag, err)
		zone := cmp.Or(p.service.Labels[ZoneLabel], p.asked.Zone, warden.DefaultZone)
		nodes = slices.DeleteFunc(slices.Clone(all), func(n *api.Node) bool { return n.GetZone() != zone })
	}
	for _, text := range constraints {
		if e, ok := p.parseFilter(constraintFlag, text); ok {
			p.constraint(e, nodes)
		}
	}
	for _, text := range affinities {
		if e, ok := p.parseFilter(affinityFlag, text); ok {
			p.affinity(e)
		}
	}
}

// parseFilter reads KEY==VALUE, KEY=VALUE or KEY!=VALUE.
func (p *containerParser) parseFilter(flag, text string) (e filterExpr, ok bool) {
	key, value, _ := strings.Cut(text, "=")
	e = filterExpr{flag: flag + ":" + warden.Clip(text), op: "=="}
	if key, ok = strings.CutSuffix(key, "!"); ok {
		e.op = "!="
	} else {
		value = strings.TrimPrefix(value, "=")
	}
	switch e.key, e.value = strings.TrimSpace(key), strings.TrimSpace(value); {
	case e.key == "" || e.value == "" || e.value[0] == '=':
		p.refuse(e.flag, "this is not a comparison", "write KEY==VALUE or KEY!=VALUE")
	case e.value[0] == '~':
		p.refuse(e.flag, "the scheduler has only hard requirements", "leave out the ~")
	case strings.Contains(e.value, "*"), len(e.value) > 1 && e.value[0] == '/' && strings.HasSuffix(e.value, "/"):
		p.refuse(e.flag, "the scheduler compares whole values, and knows no patterns", "give the nodes a common label, and name that label")
	default:
		return e, true
	}
	return e, false
}

// standardKeys maps the keys that every node of standalone Swarm had to Warden's. An empty value
// stands for a fact that nodes do not report.
var standardKeys = map[string]string{
	"ostype": "node.platform.os", "operatingsystem": "node.platform.os", "architecture": "node.platform.arch",
	"kernelversion": "", "storagedriver": "", "executiondriver": "",
}

// constraint chooses what a key means from the nodes of the container's zone. A node reports its
// engine labels itself, so they never change the meaning of a key that operators or Warden define.
// They count for == only if operators have given no node such a label, and then with a warning.
func (p *containerParser) constraint(e filterExpr, nodes []*api.Node) {
	var labelled, reported bool
	for _, n := range nodes {
		_, own := n.GetLabels()[e.key]
		_, engine := n.GetDescription().GetEngineLabels()[e.key]
		labelled, reported = labelled || own, reported || engine
	}
	lower := strings.ToLower(e.key)
	standard, isStandard := standardKeys[lower]
	if lower == "operatingsystem" && !strings.EqualFold(e.value, "linux") {
		standard = "" // The value names a distribution.
	}
	switch {
	case namesZone(e.key):
		p.refuse(e.flag, "a constraint does not choose the zone", "use --label "+ZoneLabel+"=ZONE")
	case lower == "node" && warden.ValidID(e.value): // Any node could take an ID as its host name.
		p.require("node.id", e)
	case lower == "node":
		p.require("node.hostname", e)
	case !labelled && (strings.HasPrefix(lower, "node.") || strings.HasPrefix(lower, "engine.labels.")):
		p.require(e.key, e)
	case !labelled && standard != "":
		p.require(standard, e)
	case !labelled && !reported && isStandard:
		p.refuse(e.flag, "nodes do not report their distribution, kernel or drivers for placement",
			"give the nodes such a label with `docker node update --label-add`")
	case e.op == "!=": // A node that joins later may have either kind of label.
		p.require("node.labels."+e.key, e)
		p.require("engine.labels."+e.key, e)
	case !labelled && reported:
		p.warn(e.flag, "no operator has given a node of the zone this label, so any node that reports the label itself can get the container",
			"set the label with `docker node update --label-add`; to accept what nodes report, write engine.labels. before the key")
		p.require("engine.labels."+e.key, e)
	default:
		p.require("node.labels."+e.key, e)
	}
}

func (p *containerParser) require(key string, e filterExpr) {
	place := p.service.TaskTemplate.Placement
	place.Constraints = append(place.Constraints, key+e.op+e.value)
}

func (p *containerParser) affinity(e filterExpr) {
	selector := "container.labels." + e.key + "==" + e.value
	switch strings.ToLower(e.key) {
	case "image":
		p.refuse(e.flag, "the scheduler does not know which images a node has", "leave it out: nodes pull the images that they need")
		return
	case "container":
		var s *api.Service
		var t *api.Task
		if p.asked.Find != nil {
			var err error
			if s, t, err = p.asked.Find(e.value); !p.report(e.flag, err) {
				return
			}
		}
		switch {
		// An affinity matches all running tasks of a service, and so cannot name these containers.
		case t.GetNodeId() != "" && (s.GetSpec().GetRun() == nil || t.GetStatus().GetState().Ended()):
			p.require("node.id", filterExpr{op: e.op, value: t.GetNodeId()})
			return
		case s != nil:
			selector = "service==" + s.GetSpec().GetName()
		case e.op == "==":
			p.refuse(e.flag, "there is no such container", "`docker ps --all` lists the containers")
			return
		default: // The container may come later.
			selector = "service==" + e.value[strings.LastIndexByte(e.value, '/')+1:]
		}
	}
	if a, err := warden.ParseAffinity(selector); !p.report(e.flag, err) {
		return
	} else if e.op == "==" {
		p.affinities = append(p.affinities, a.String())
	} else {
		p.antiAffinities = append(p.antiAffinities, a.String())
	}
}

// platform keeps the container on nodes of the platform that the client asks for, because a node
// pulls images for its own platform.
func (p *containerParser) platform() {
	switch parts := strings.Split(strings.ToLower(p.asked.Platform), "/"); {
	case p.asked.Platform == "", len(parts) == 1 && parts[0] == "linux":
	case len(parts) == 1:
		p.service.TaskTemplate.Placement.Platforms = []swarm.Platform{{Architecture: parts[0]}}
	case len(parts) == 2, len(parts) == 3 && parts[1] == "arm64" && parts[2] == "v8":
		p.service.TaskTemplate.Placement.Platforms = []swarm.Platform{{OS: parts[0], Architecture: parts[1]}}
	default:
		p.refuse("--platform", "each node chooses the variant of an image", "write only OS/ARCHITECTURE")
	}
}
