package api

import "warden/taskspec"

// Check refuses what is out of bounds. Errors: CodeInvalid, CodeTooLarge.
func (p *Placement) Check() error {
	return taskspec.CheckPlacement(p.GetSpreads(), p.GetAffinities(), p.GetAntiAffinities(), p.GetReplicasMaxPerNode(), p.GetStrategy().Known())
}

// Known reports whether the strategy exists, or is not chosen.
func (s PlacementStrategy) Known() bool {
	return s >= PlacementStrategy_PLACEMENT_STRATEGY_UNSPECIFIED && s <= PlacementStrategy_PLACEMENT_STRATEGY_RANDOM
}

// Word returns the strategy as users write it; "" where none is chosen.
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
