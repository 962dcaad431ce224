package services

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/await"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/secrets"
	"warden/internal/typed"
	"warden/scheduler"
	"warden/servicespec"
	"warden/taskspec"
)

// emptyService returns the spec that "service create" starts from. Its fields are the defaults of
// the flags.
func emptyService() *api.ServiceSpec {
	return &api.ServiceSpec{Replicas: 1, Task: &api.TaskSpec{}}
}

// serviceChange holds the flags of "service create" and "service update". Create applies them to an
// empty service. A scalar field applies only if its flag was given. As in Docker, a list flag of
// create, such as --env, becomes --env-add and --env-rm on update.
type serviceChange struct {
	create                       bool
	name                         string // of a new service
	image, args, zone            string
	command                      []string        // nil keeps the current command
	mode                         api.ServiceMode // of a new service
	replicas, maxConcurrent      uint64
	envAdd, envRemove            []string
	secretAdd, secretRemove      []string
	configAdd, configRemove      []string
	constraintAdd                []string
	constraintRemove             []string
	labelAdd, taskLabelAdd       opt.Pairs
	labelRemove, taskLabelRemove []string
	reserveCPU, limitCPU         int64
	reserveMemory, limitMemory   int64
	restart                      api.RestartCondition
	restartDelay, stopGrace      time.Duration
	restartAttempts              uint32
	restartWindow                time.Duration
	update, rollback             policyChange
	force                        bool
	asIs                         bool   // do not pin the image to a digest
	withLogin                    bool   // --with-registry-auth
	nothing                      bool   // no flag names a change: continue a paused update
	signs                        bool   // a flag other than --replicas names a change
	order                        string // the order from which a guarded update starts
	network                      networkChange
	container                    containerChange
	mounts                       mountChange
	placement                    placementChange
	resolver                     imageResolver
	health                       healthChange
	reloadCommand                string
	logs                         logChange
	identity                     identityChange
	rounds                       roundsChange
	writers                      writersChange
	rollBack                     bool // --rollback
	envFiles                     []string
	wait                         await.Flags
	given                        func(flag string) bool
}

// newServiceChange declares the flags on cmd, "service create" or "service update".
func newServiceChange(c *cli.Run, cmd *cobra.Command, create bool) *serviceChange {
	u := &serviceChange{create: create, labelAdd: opt.Pairs{}, taskLabelAdd: opt.Pairs{}, given: cmd.Flags().Changed}
	flags := cmd.Flags()
	if create {
		flags.StringVar(&u.name, "name", "", "`NAME` of the service (default: the name of the image or program, and a random suffix)")
		opt.Var(flags, &u.mode, "mode", "replicated|global|replicated-job|global-job",
			`run a number of tasks, or one on each node that fits; those of a job end with success once (default "`+
				taskspec.ModeReplicated+`")`,
			opt.WordOf(api.ServiceMode_SERVICE_MODE_REPLICATED, api.ServiceMode_SERVICE_MODE_GLOBAL,
				api.ServiceMode_SERVICE_MODE_REPLICATED_JOB, api.ServiceMode_SERVICE_MODE_GLOBAL_JOB))
	} else {
		u.addRemovals(flags)
	}
	u.addLists(flags)
	u.addScalars(flags)
	u.addNetwork(flags)
	u.addContainer(c, flags)
	u.addPlacement(flags)
	u.addHealth(flags)
	u.addLogs(flags)
	u.addIdentity(flags)
	u.addRounds(flags)
	u.addWriters(flags)
	c.SignFlags(cmd)
	u.wait.AddForService(c, cmd)
	return u
}

// adds returns the name of the flag that adds to a list.
func (u *serviceChange) adds(list string) string {
	if u.create {
		return list
	}
	return list + "-add"
}

// onCreate returns text for "service create", and "" for "service update".
func (u *serviceChange) onCreate(text string) string {
	if u.create {
		return text
	}
	return ""
}

// byDefault returns " (default VALUE)" for the help of "service create", and "" for an update.
func (u *serviceChange) byDefault(value string) string { return u.onCreate(" (default " + value + ")") }

func (u *serviceChange) addLists(flags *pflag.FlagSet) {
	flags.StringArrayVar(&u.constraintAdd, u.adds("constraint"), nil,
		"run only on nodes that match `KEY==VALUE` or KEY!=VALUE, such as node.labels.disk==ssd (repeatable)")
	flags.StringArrayVar(&u.secretAdd, u.adds("secret"), nil,
		"secret to provide: `NAME`[@VERSION] or "+
			"source=NAME[@VERSION][,target=FILE|/PATH][,uid=N][,gid=N][,mode=0400]"+
			"[,on-change=restart|signal:HUP|command|none][,env=VARIABLE] (repeatable)")
	flags.StringArrayVar(&u.configAdd, u.adds("config"), nil,
		"config to provide: `NAME`[@VERSION] or "+
			"source=NAME[@VERSION][,target=/PATH][,uid=N][,gid=N][,mode=0444][,on-change=restart|signal:HUP|command|none] (repeatable)")
	flags.Var(&opt.EachOf{Kind: "mount", Take: u.mounts.take}, u.adds("mount"),
		"mount a volume, a path of the node or memory: type=volume,source=NAME,target=/PATH (repeatable)")
	flags.StringArrayVarP(&u.envAdd, u.adds("env"), u.onCreate("e"), nil,
		"set an environment variable: `KEY=VALUE`, or KEY to copy the value from the environment of wardenctl (repeatable)")
	flags.StringArrayVar(&u.envFiles, "env-file", nil,
		"set the environment variables of `FILE`: a line for each, as for --"+u.adds("env")+" (repeatable)")
	flags.VarP(u.labelAdd, u.adds("label"), u.onCreate("l"), "set a label of the service (repeatable)")
	flags.Var(u.taskLabelAdd, u.adds("container-label"), "set a label of its tasks (repeatable)")
}

// addRemovals declares the flags that only "service update" has.
func (u *serviceChange) addRemovals(flags *pflag.FlagSet) {
	flags.StringVar(&u.image, "image", "", "`IMAGE` to run")
	flags.StringVar(&u.args, "args", "",
		"`COMMAND` as one string: it is split at spaces outside quotes; an empty string runs the image's default command")
	flags.BoolVar(&u.rollBack, "rollback", false, "undo the last update, like \"service rollback\"")
	flags.StringVar(&u.order, "order", "", "in a guarded zone, start from the listed order with this `HASH` (default: the newest)")
	flags.BoolVar(&u.force, "force", false, "replace all tasks, even if nothing else changes")
	flags.StringArrayVar(&u.envRemove, "env-rm", nil, "remove the environment variable `KEY` (repeatable)")
	flags.StringArrayVar(&u.secretRemove, "secret-rm", nil, "remove a secret: `NAME` or NAME@VERSION (repeatable)")
	flags.StringArrayVar(&u.configRemove, "config-rm", nil, "remove a config: `NAME` or NAME@VERSION (repeatable)")
	flags.StringArrayVar(&u.mounts.remove, "mount-rm", nil, "remove the mount at `TARGET` (repeatable)")
	flags.StringArrayVar(&u.constraintRemove, "constraint-rm", nil, "remove the constraint `KEY==VALUE` or KEY!=VALUE (repeatable)")
	flags.StringArrayVar(&u.labelRemove, "label-rm", nil, "remove the service label `KEY` (repeatable)")
	flags.StringArrayVar(&u.taskLabelRemove, "container-label-rm", nil, "remove the task label `KEY` (repeatable)")
}

func (u *serviceChange) addScalars(flags *pflag.FlagSet) {
	// An update has no defaults, because it keeps the values that are not given.
	preset := &api.ServiceSpec{}
	if u.create {
		preset = emptyService()
	}
	flags.BoolVar(&u.withLogin, "with-registry-auth", false,
		"refuse the service if there is no login for its registry; nodes always use the one of \"registry login\"")
	flags.BoolVar(&u.asIs, "no-resolve-image", false, "store the image as it is, without the digest of what its tag names at present")
	flags.StringVar(&u.reloadCommand, "reload-cmd", "",
		"shell `COMMAND` that makes the program reload; it runs in the task when the identity, "+
			"or a secret or config with on-change=command, has changed; an empty string: none")
	flags.Uint64Var(&u.replicas, "replicas", preset.GetReplicas(), "run `N` tasks")
	flags.Uint64Var(&u.maxConcurrent, "max-concurrent", 0, "run at most `N` tasks of a replicated job at the same time (0: all)")
	flags.StringVar(&u.zone, "zone", "", "`ZONE` to run in"+u.byDefault(`"`+warden.DefaultZone+`"`))
	opt.Var(flags, &u.reserveCPU, "reserve-cpu", "cpus", "processors to reserve for each task", typed.CPUs)
	opt.Var(flags, &u.reserveMemory, "reserve-memory", "bytes", "memory to reserve for each task", opt.ParseSize)
	opt.Var(flags, &u.limitCPU, "limit-cpu", "cpus", "processors that each task may use", typed.CPUs)
	opt.Var(flags, &u.limitMemory, "limit-memory", "bytes", "memory that each task may use", opt.ParseSize)
	opt.Var(flags, &u.restart, "restart-condition", "any|on-failure|none",
		"when to replace a task that has ended"+u.byDefault("any"), parseRestart)
	opt.Var(flags, &u.restartDelay, "restart-delay", "duration",
		"wait this long before replacing a task that has ended; repeated failures lengthen the wait"+
			u.byDefault(warden.RestartDelayMin.String()), opt.ZeroOr(opt.ParseDuration))
	flags.Uint32Var(&u.restartAttempts, "restart-max-attempts", 0, "stop replacing a task after `N` consecutive failures (0: never stop)")
	opt.Var(flags, &u.stopGrace, "stop-grace-period", "duration",
		"time that a task gets to stop before it is killed"+u.byDefault(warden.StopGraceDefault.String()), opt.ZeroOr(opt.ParseDuration))
	opt.Var(flags, &u.restartWindow, "restart-window", "duration",
		"count the restarts of this much time against --restart-max-attempts, not those in a row", opt.ZeroOr(opt.ParseDuration))
	u.update.add(u, flags, "update", "updated, or a secret or config is rotated")
	u.rollback.add(u, flags, "rollback", "rolled back")
}

// check validates the flags without looking at the service. Errors: CodeUsage.
func (u *serviceChange) check(cmd *cobra.Command) error {
	u.signs = u.command != nil || u.order != "" && !u.rollBack
	cmd.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		u.signs = u.signs || f.Changed && !slices.Contains([]string{"detach", "quiet", "rollback", "help", "no-resolve-image",
			"with-registry-auth", "propose", "yes", "order", "replicas"}, f.Name)
	})
	u.nothing = !u.signs && !u.given("replicas")
	if u.given("args") {
		if u.command != nil {
			return opt.Usage(cmd, `give the command with --args or after "--", not both`)
		}
		words, err := splitWords(u.args)
		if err != nil {
			return warden.Hint(warden.Errorf(warden.CodeUsage, "parsing --args", "%w", err), `or give the command after "--"`)
		}
		u.command = words
	}
	return cmp.Or(
		u.checkFiles("secret", secrets.SecretForm, u.secretAdd, u.secretRemove),
		u.checkFiles("config", secrets.ConfigForm, u.configAdd, u.configRemove),
		u.checkHealth(), u.checkIdentity(), u.checkNetwork(), u.checkRounds(),
	)
}

// checkFiles refuses malformed references to secrets or configs.
func (u *serviceChange) checkFiles(noun, form string, add, remove []string) error {
	variables := map[string]string{} // by the target of the file
	for _, s := range add {
		r, err := secrets.ParseReference(s)
		if err != nil {
			return warden.Hint(warden.Errorf(warden.CodeUsage, "parsing --"+u.adds(noun), "%w", err), form)
		}
		// The last reference to a target wins, which would drop an earlier variable.
		target := cmp.Or(taskspec.SecretTarget(r.Target), r.SecretName)
		if earlier := variables[target]; earlier != "" && earlier != r.Env {
			return warden.Hint(warden.Errorf(warden.CodeUsage, "parsing --"+u.adds(noun), "two references have the target %q", target),
				"each variable needs a file of its own: give one of the references another target=")
		}
		variables[target] = r.Env
	}
	for _, s := range remove {
		if _, _, err := opt.CutVersion(s); err != nil || s == "" {
			return warden.Hint(warden.Errorf(warden.CodeUsage, "parsing --"+noun+"-rm", "%q does not name a %s", s, noun),
				"write NAME or NAME@VERSION")
		}
	}
	return nil
}

// apply applies the flags to spec. It returns the entries that the flags ask to remove but that
// spec does not have. The maps hold the secrets and configs to add, keyed by the reference as
// typed. The manager resolves any reference that is not in these maps. Pure.
func (u *serviceChange) apply(spec *api.ServiceSpec, secretRecords, configRecords map[string]*api.Secret) (missing []string) {
	t := spec.GetTask()
	if t.Resources == nil && slices.ContainsFunc([]string{"reserve-cpu", "reserve-memory", "limit-cpu", "limit-memory"}, u.given) {
		t.Resources = &api.Resources{}
	}
	set(u, "image", &t.Image, u.image)
	set(u, "zone", &t.Zone, cmp.Or(u.zone, warden.DefaultZone))
	set(u, "mode", &spec.Mode, u.mode)
	set(u, "replicas", &spec.Replicas, u.replicas)
	set(u, "max-concurrent", &spec.MaxConcurrent, u.maxConcurrent)
	if spec.GetMode().Global() && !u.given("replicas") {
		spec.Replicas = 0
	}
	if r := t.Resources; r != nil {
		set(u, "reserve-cpu", &r.ReserveNanoCpus, u.reserveCPU)
		set(u, "reserve-memory", &r.ReserveMemoryBytes, u.reserveMemory)
		set(u, "limit-cpu", &r.LimitNanoCpus, u.limitCPU)
		set(u, "limit-memory", &r.LimitMemoryBytes, u.limitMemory)
	}
	set(u, "restart-condition", &t.Restart, u.restart)
	set(u, "restart-delay", &t.RestartDelayNs, int64(u.restartDelay))
	set(u, "restart-max-attempts", &t.RestartAttemptsMax, u.restartAttempts)
	set(u, "restart-window", &t.RestartWindowNs, int64(u.restartWindow))
	// In a spec, 0 stands for the default. A nanosecond has the effect of Docker's 0s.
	set(u, "stop-grace-period", &t.StopGraceNs, max(1, int64(u.stopGrace)))
	if u.command != nil {
		t.Command = u.command
	}
	set(u, "reload-cmd", &t.ReloadCommand, shellCommand(u.reloadCommand))
	if u.force {
		t.Force++
	}
	spec.Update, spec.Rollback = u.update.change(u, spec.Update), u.rollback.change(u, spec.Rollback)
	missing = append(missing, u.env(t)...)
	missing = append(missing, changeFiles(&t.Secrets, secrets.Secrets, u.secretRemove, u.secretAdd, secretRecords)...)
	missing = append(missing, changeFiles(&t.Configs, secrets.Configs, u.configRemove, u.configAdd, configRecords)...)
	missing = append(missing, u.mounts.change(t)...)
	missing = append(missing, u.constraints(t)...)
	missing = append(missing, u.contain(t)...)
	missing = append(missing, u.place(spec)...)
	missing = append(missing, u.identify(t)...)
	missing = append(missing, u.repeat(spec)...)
	u.watch(t)
	u.limitWriters(spec)
	missing = append(missing, relabel(&spec.Labels, "label", u.labelRemove, u.labelAdd)...)
	return append(missing, relabel(&t.Labels, "container label", u.taskLabelRemove, u.taskLabelAdd)...)
}

func set[T any](u *serviceChange, flag string, field *T, value T) {
	if u.given(flag) {
		*field = value
	}
}

func (u *serviceChange) env(t *api.TaskSpec) (missing []string) {
	has := func(key string) func(string) bool {
		return func(e string) bool { k, _, _ := strings.Cut(e, "="); return k == key }
	}
	for _, key := range u.envRemove {
		missing = append(missing, drop(&t.Env, has(key), "environment variable "+key)...)
	}
	for _, e := range u.envAdd {
		key, _, _ := strings.Cut(e, "=")
		put(&t.Env, has(key), e)
	}
	return missing
}

// changeFiles changes the references to secrets, or to configs.
func changeFiles(refs *[]*api.SecretReference, k secrets.FileKind, remove, add []string, found map[string]*api.Secret) (missing []string) {
	for _, s := range remove {
		name, version, _ := opt.CutVersion(s) // checked before
		fits := func(r *api.SecretReference) bool {
			return (r.GetSecretName() == name || r.GetSecretId() == name) && (version == 0 || r.GetVersion() == version)
		}
		missing = append(missing, drop(refs, fits, k.Noun+" "+s)...)
	}
	for _, s := range add {
		ref, _ := secrets.ParseReference(s) // checked before
		if k.Kind == api.Kind_KIND_SECRET {
			ref.Target = taskspec.SecretTarget(ref.Target)
		}
		file := found[ref.GetSecretName()]
		if file == nil {
			*refs = append(*refs, ref)
			continue
		}
		ref.SecretId, ref.SecretName = file.GetId(), file.GetName()
		ref.Target = cmp.Or(ref.Target, servicespec.DefaultTarget(k.Kind, file.GetName()))
		put(refs, func(r *api.SecretReference) bool { return r.GetTarget() == ref.GetTarget() }, ref)
	}
	return missing
}

func (u *serviceChange) constraints(t *api.TaskSpec) (missing []string) {
	same := func(want string) func(string) bool {
		return func(c string) bool { return sameConstraint(c, want) }
	}
	for _, c := range u.constraintRemove {
		missing = append(missing, drop(&t.Constraints, same(c), "constraint "+c)...)
	}
	for _, c := range u.constraintAdd {
		if !slices.ContainsFunc(t.Constraints, same(c)) {
			t.Constraints = append(t.Constraints, c)
		}
	}
	return missing
}

// sameConstraint reports whether two constraints mean the same to the scheduler. A constraint that
// does not parse equals only its own text. White space around a constraint is ignored.
func sameConstraint(a, b string) bool {
	x, errX := scheduler.ParseConstraint(strings.TrimSpace(a))
	y, errY := scheduler.ParseConstraint(strings.TrimSpace(b))
	return a == b || errX == nil && errY == nil && x.Equal(y)
}

func relabel[V any](labels *map[string]V, what string, remove []string, add map[string]V) (missing []string) {
	for _, key := range remove {
		if _, ok := (*labels)[key]; !ok {
			missing = append(missing, what+" "+key)
		}
		delete(*labels, key)
	}
	if *labels == nil && len(add) > 0 {
		*labels = map[string]V{}
	}
	maps.Copy(*labels, add)
	return missing
}

// drop removes from list the entries for which fits returns true. If there are none, it returns
// name as the missing entry.
func drop[T any](list *[]T, fits func(T) bool, name string) (missing []string) {
	if !slices.ContainsFunc(*list, fits) {
		return []string{name}
	}
	*list = slices.DeleteFunc(*list, fits)
	return nil
}

// put replaces the first entry that fits, or else appends the entry.
func put[T any](list *[]T, fits func(T) bool, entry T) {
	if i := slices.IndexFunc(*list, fits); i >= 0 {
		(*list)[i] = entry
	} else {
		*list = append(*list, entry)
	}
}

// firstGiven returns the first of the flags that was given, or "".
func (u *serviceChange) firstGiven(flags ...string) string {
	if i := slices.IndexFunc(flags, u.given); i >= 0 {
		return flags[i]
	}
	return ""
}
