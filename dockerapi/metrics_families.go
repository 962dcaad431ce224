package dockerapi

import (
	"bufio"
	"strconv"
	"strings"

	"warden/api"
	"warden/internal/clients/finding"
	"warden/internal/state/quota"
)

// family is one metric of the objects of type T. A name that ends in _total is a counter, and any
// other is a gauge. docs/reference/metrics.md has a row for each family.
type family[T any] struct {
	name, help string
	value      func(T) (v float64, present bool)
}

var serviceFamilies = []family[*api.Line]{
	{"warden_service_wanted_tasks", "Tasks that should run at the moment.",
		func(l *api.Line) (float64, bool) { return float64(l.Readiness.GetWanted()), true }},
	{"warden_service_ready_tasks", "Tasks that run, are healthy and accept connections.",
		func(l *api.Line) (float64, bool) { return float64(l.Readiness.GetReady()), true }},
	{"warden_service_restarts_total", "Tasks that were started in place of tasks that had failed.",
		func(l *api.Line) (float64, bool) { return float64(countsOf(l).GetRestarts()), true }},
	{"warden_service_memory_kills_total", "Tasks that the kernel has ended for lack of memory.",
		func(l *api.Line) (float64, bool) { return float64(countsOf(l).GetMemoryKills()), true }},
	{"warden_service_update_paused", "Whether the last update or rollback is paused.",
		func(l *api.Line) (float64, bool) {
			return oneIf(l.Object.GetService().GetUpdateStatus().GetState().Paused()), true
		}},
	{"warden_service_failed_rounds", "Rounds that have failed since the last success, for a job with a schedule or a maker.",
		func(l *api.Line) (float64, bool) { return float64(l.Renewal.GetFailures()), l.Renewal != nil }},
}

func countsOf(l *api.Line) *api.ServiceCounts { return l.Object.GetService().GetCounts() }

var secretFamilies = []family[*api.Line]{
	{"warden_secret_renewed_timestamp_seconds", "When the current value was stored.",
		func(l *api.Line) (float64, bool) { return moment(l.Renewal.GetRenewedNs()) }},
	{"warden_secret_due_timestamp_seconds", "When the next renewal is due; in the past while it is late, and absent while it runs.",
		func(l *api.Line) (float64, bool) {
			due, planned := moment(l.Renewal.GetDueNs())
			return due, planned && !l.Renewal.GetRunning()
		}},
	{"warden_secret_failed_rounds", "Rounds of the secret's maker that have failed since the last success.",
		func(l *api.Line) (float64, bool) { return float64(l.Renewal.GetFailures()), renews(l) }},
	{"warden_secret_not_after_timestamp_seconds", "When the certificate chain in the current value expires.",
		func(l *api.Line) (float64, bool) { return moment(l.Renewal.GetNotAfterNs()) }},
	{"warden_secret_services", "Services that use the secret.",
		func(l *api.Line) (float64, bool) { return float64(l.Users.GetServices()), true }},
}

// renews reports whether the line's secret has a period or a maker.
func renews(l *api.Line) bool {
	return l.Object.GetSecret().GetRotateEveryNs() != 0 || l.Renewal.GetJob() != ""
}

var nodeFamilies = []family[bool]{
	{"warden_usage_missing", "Whether the page lacks the usage of the node's tasks, for example because the node did not answer.",
		func(missing bool) (float64, bool) { return oneIf(missing), true }},
}

var findingFamilies = []family[int]{
	{finding.GaugeName, finding.GaugeHelp, func(count int) (float64, bool) { return float64(count), true }},
}

var taskFamilies = []family[*api.TaskUsage]{
	{"warden_task_cpu_seconds_total", "Processor time, in user and kernel mode.",
		func(t *api.TaskUsage) (float64, bool) { return float64(t.GetCpuNanos()) / 1e9, t.CpuNanos != nil }},
	{"warden_task_memory_bytes", "Memory in use, without the inactive page cache.",
		func(t *api.TaskUsage) (float64, bool) { return measured(t.MemoryBytes) }},
	{"warden_task_memory_limit_bytes", "The memory limit; absent if the task has none.",
		func(t *api.TaskUsage) (float64, bool) { return measured(t.MemoryLimitBytes) }},
	{"warden_task_memory_kills_total", "Processes of the running task that the kernel has killed for lack of memory.",
		func(t *api.TaskUsage) (float64, bool) { return measured(t.MemoryKills) }},
	{"warden_task_processes", "Processes and threads.",
		func(t *api.TaskUsage) (float64, bool) { return measured(t.Processes) }},
	{"warden_task_disk_read_bytes_total", "Data read from block devices.",
		func(t *api.TaskUsage) (float64, bool) { return measured(t.DiskReadBytes) }},
	{"warden_task_disk_written_bytes_total", "Data written to block devices.",
		func(t *api.TaskUsage) (float64, bool) { return measured(t.DiskWrittenBytes) }},
	{"warden_task_network_received_bytes_total", "Data received; absent for a task on the host's network.",
		func(t *api.TaskUsage) (float64, bool) { return measured(t.ReceivedBytes) }},
	{"warden_task_network_sent_bytes_total", "Data sent; absent for a task on the host's network.",
		func(t *api.TaskUsage) (float64, bool) { return measured(t.SentBytes) }},
}

var quotaFamilies = []family[*api.QuotaUse]{
	{"warden_zone_quota_used", "How much of the quota the zone uses: a count, processors or bytes.",
		func(u *api.QuotaUse) (float64, bool) { return inBaseUnit(u, u.GetUsed()), true }},
	{"warden_zone_quota_limit", "The limit of the quota; absent if there is none.",
		func(u *api.QuotaUse) (float64, bool) { return inBaseUnit(u, u.GetLimit()), u.Limit != nil }},
}

func inBaseUnit(u *api.QuotaUse, amount int64) float64 {
	if u.GetName() == quota.CPUs.String() {
		return float64(amount) / 1e9
	}
	return float64(amount)
}

func oneIf(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}

func moment(ns int64) (float64, bool) { return float64(ns / 1e9), ns != 0 }

func measured(n *uint64) (float64, bool) {
	if n == nil {
		return 0, false
	}
	return float64(*n), true
}

// row is an object with the labels that all its series share, ready to be written.
type row[T any] struct {
	of     T
	labels string
}

var labelEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

// newRow returns the row of an object. labels alternates between names and values.
func newRow[T any](of T, labels ...string) row[T] {
	text, before := make([]byte, 0, 256), byte('{')
	for i := 0; i < len(labels); i, before = i+2, ',' {
		text = append(append(append(text, before), labels[i]...), `="`...)
		text = append(append(text, labelEscaper.Replace(strings.ToValidUTF8(labels[i+1], ""))...), '"')
	}
	return row[T]{of, string(append(text, "} "...))}
}

// writeFamilies writes Prometheus's text format, and leaves errors to w.Flush. It does not use
// Prometheus's library, because the library builds and sorts an object for each series, and would
// be linked into wardenctl.
func writeFamilies[T any](w *bufio.Writer, families []family[T], rows []row[T]) {
	if len(rows) == 0 {
		return
	}
	for _, f := range families {
		kind := "gauge"
		if strings.HasSuffix(f.name, "_total") {
			kind = "counter"
		}
		w.WriteString("# HELP " + f.name + " " + f.help + "\n# TYPE " + f.name + " " + kind + "\n")
		for _, r := range rows {
			if v, present := f.value(r.of); present {
				line := append(append(w.AvailableBuffer(), f.name...), r.labels...)
				w.Write(append(strconv.AppendFloat(line, v, 'f', -1, 64), '\n'))
			}
		}
	}
}
