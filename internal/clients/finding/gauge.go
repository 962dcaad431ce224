package finding

import "cmp"

// Both pages of metrics have this gauge.
const (
	GaugeName = "warden_findings"
	GaugeHelp = "Lines that `wardenctl status` prints, by code; no series for a code without a line."
)

// A Series is one series of the gauge: its three labels and its value.
type Series struct {
	Code, Level, Alert string
	Count              int
}

// Series counts the findings by code. The label for the severity is named level, because alerts
// have a label severity of their own.
func (l List) Series() (all []*Series) {
	byKind := map[*Kind]*Series{}
	for _, f := range l {
		k := KindOf(f)
		if byKind[k] == nil {
			byKind[k] = &Series{Code: k.Code, Level: k.Severity, Alert: cmp.Or(k.Alert, GeneralAlert)}
			if k.Severity == Note {
				byKind[k].Alert = k.Alert
			}
			all = append(all, byKind[k])
		}
		byKind[k].Count++
	}
	return all
}

// Public returns the findings that the port without authentication may count. One finding of the
// kind Other replaces all hidden problems. An alert then fires even if Prometheus's operator
// may not see them, and the port does not say what a thief can use.
func (l List) Public() (public List) {
	hasHidden := false
	for _, f := range l {
		if KindOf(f).Hidden {
			hasHidden = hasHidden || IsProblem(f)
		} else {
			public = append(public, f)
		}
	}
	if hasHidden {
		public.Add(Other, "")
	}
	return public
}
