package api

import "warden/taskspec"

// Check validates the placement settings against their limits. Errors: CodeInvalid, CodeTooLarge.
func (p *Placement) Check() error {
	return taskspec.CheckPlacement(p.GetSpreads(), p.GetAffinities(), p.GetAntiAffinities(), p.GetReplicasMaxPerNode(), p.GetStrategy().Known())
}

// Known reports whether s is a defined strategy or is unspecified.
func (s PlacementStrategy) Known() bool {
	return s >= PlacementStrategy_PLACEMENT_STRATEGY_UNSPECIFIED && s <= PlacementStrategy_PLACEMENT_STRATEGY_RANDOM
}

// Word returns the name of the strategy that users type, or "" if the strategy is unspecified.
func (s PlacementStrategy) Word() string {
	switch s {
	case PlacementStrategy_PLACEMENT_STRATEGY_SPREAD:
		return "spread"
	case PlacementStrategy_PLACEMENT_STRATEGY_BINPACK:
		return "binpack"
	case PlacementStrategy_PLACEMENT_STRATEGY_RANDOM:
		return "random"
	}
	return ""
}
