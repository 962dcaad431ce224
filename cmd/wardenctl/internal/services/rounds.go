package services

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/opt"
)

const roundsHelp = `

# Jobs
--schedule or --every runs a job again and again; each run is a round. Rounds do not overlap, and all the times that were missed
give one round as soon as possible. A round that hangs delays all later ones, unless --job-timeout ends it. "service update --force"
starts a round. "service scale" to 0 suspends the job. If a suspended job misses rounds, it runs once as soon as you scale it up.

With --makes NAME, what the job writes to ` + warden.NextDir + `/NAME becomes the next version of that secret, if the job exits with 0.
The job finds the present value in ` + warden.SecretsDir + `. --seed gives each round a new random value, such as the next password. The
first round begins at once. A failed round is repeated, so the job must be able to run twice. These flags imply --mode replicated-job.

With --makes https://REGISTRY, the job makes its zone's login for that registry. It writes USER:PASSWORD to ` + warden.NextDir + `/REGISTRY.`

// roundsChange holds the flags for a job's schedule, and for the secrets that the job makes.
type roundsChange struct {
	makesAdd, makesRemove []string
	seed, cron, timeZone  string
	every, timeout        time.Duration
}

func (u *serviceChange) addRounds(flags *pflag.FlagSet) {
	r := &u.rounds
	none := ""
	if !u.create {
		none = `; "" removes it`
		flags.StringSliceVar(&r.makesRemove, "makes-rm", nil, "stop making the secret `NAME` (repeatable)")
	}
	flags.StringSliceVar(&r.makesAdd, u.adds("makes"), nil,
		"let the job make the next value of the secret `NAME`, which is created if it is missing (repeatable)")
	flags.StringVar(&r.seed, "seed", "", "generate the secret `NAME` anew for each round, and give it to the job"+none)
	opt.Var(flags, &r.timeout, "job-timeout", "duration",
		"stop a run of the job after this time"+u.byDefault("10m with --makes, else no limit"), opt.ZeroOr(opt.ParseDuration))
	opt.Var(flags, &r.timeout, "makes-timeout", "duration",
		"another name for --job-timeout, for a job that makes secrets"+u.byDefault("10m"), opt.ZeroOr(opt.ParseDuration))
	opt.Var(flags, &r.every, "every", "duration", "run the job with this period, such as 30d", opt.ZeroOr(opt.ParseDuration))
	flags.StringVar(&r.cron, "schedule", "", "run the job at the times of a `CRON` expression, such as \"30 4 * * *\""+none)
	flags.StringVar(&r.timeZone, "time-zone", "", "`ZONE` of the times in --schedule, such as Europe/Berlin"+u.byDefault("UTC"))
}

// checkRounds refuses flags that contradict each other. Errors: CodeUsage.
func (u *serviceChange) checkRounds() error {
	if u.rounds.every != 0 && u.rounds.cron != "" {
		return warden.Hint(warden.Errorf(warden.CodeUsage, "", "--every contradicts --schedule"), "leave out one of them")
	}
	return nil
}

// repeat applies the flags for rounds to spec. It returns an entry for each secret that --makes-rm
// names but the job does not make. Pure.
func (u *serviceChange) repeat(spec *api.ServiceSpec) (missing []string) {
	r := &u.rounds
	m, at := cmp.Or(spec.Task.Makes, &api.Making{}), cmp.Or(spec.Schedule, &api.Schedule{})
	for _, name := range r.makesRemove {
		// The file of a registry login has the registry's name.
		isSecret, registry := slices.Contains(m.Secrets, name), strings.TrimPrefix(name, "https://")
		named := func(made string) bool { return made == name || !isSecret && m.File(made) == registry }
		missing = append(missing, drop(&m.Secrets, named, "secret "+name+" to make")...)
	}
	if m.Secrets = slices.Concat(m.Secrets, r.makesAdd); len(m.Secrets) == 0 {
		m = &api.Making{}
	}
	set(u, "seed", &m.Seed, r.seed)
	if u.given("every") || u.given("schedule") {
		if at.EveryNs, at.Cron = int64(r.every), r.cron; r.cron == "" {
			at.TimeZone = ""
		}
	}
	set(u, "time-zone", &at.TimeZone, r.timeZone)
	if spec.Task.Makes = m; proto.Size(m) == 0 {
		spec.Task.Makes = nil
	}
	if u.given("job-timeout") || u.given("makes-timeout") {
		spec.Task.SetTimeout(r.timeout)
	}
	if spec.Schedule = at; proto.Size(at) == 0 {
		spec.Schedule = nil
	}
	if u.create && !u.given("mode") && spec.HasRounds() {
		spec.Mode = api.ServiceMode_SERVICE_MODE_REPLICATED_JOB
	}
	return missing
}
