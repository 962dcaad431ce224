package main

import (
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"warden"
	"warden/daemon"
	"warden/guard/ledger"
	"warden/image"
	"warden/internal/collector"
	"warden/internal/durable"
	"warden/internal/keys/tpm"
	"warden/internal/running/protection"
	"warden/internal/typed"
	"warden/internal/typedflag"
	"warden/network/plane"
	"warden/taskspec"
)

// options holds the flags of `warden run`. Each flag also has an environment variable, such as
// WARDEN_STATE_DIR for --state-dir.
type options struct {
	stateDir, listen, advertise, socket, executor, hostname, metrics, crl, logLevel, logFormat string
	unlockProgram, seal, tpmDevice, logTLSDir                                                  string
	engineLabels, generic, mirrors                                                             []string
	docker                                                                                     dockerOptions
	discovery                                                                                  discoveryOptions
	guard                                                                                      guardOptions
	backups                                                                                    scheduleOptions
}

func runCommand() *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Run the daemon in the foreground",
		Long: `Run the daemon in the foreground.

A new daemon belongs to no cluster. Create one with "wardenctl swarm init", or join one with "wardenctl swarm join".
With --discovery and --join-token-file, it joins as a worker by itself. For a guarded zone, add --guard and --guard-key.
Tasks keep running when the daemon stops. The next daemon takes them over.
A daemon that an ordinary user starts can be a full manager, but runs no tasks and answers no published port.

Each flag is also an environment variable: --state-dir is WARDEN_STATE_DIR. A flag wins over its variable. DOCKER_HOST names
the socket of a Docker Engine on this machine (unix:///path). HTTPS_PROXY and NO_PROXY say how the daemon reaches registries.`,
		Example: `  warden run
  warden run --state-dir /srv/warden --listen 10.0.0.5:2377 --engine-label rack=r7
  warden run --discovery dns://managers.example.com --join-token-file /etc/warden/token`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := fromEnvironment(cmd.Flags()); err != nil {
				return err
			}
			cfg, err := o.config(cmd)
			if err != nil {
				return err
			}
			collector.Tune(cmd.Context())
			return daemon.Run(cmd.Context(), cfg)
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.stateDir, "state-dir", warden.DefaultStateDir, "directory for the keys and the state of this node")
	f.StringVar(&o.listen, "listen", "0.0.0.0:2377", "address and port that a manager listens on for nodes; a worker does not listen there")
	f.StringVar(&o.advertise, "advertise", "", "address at which other nodes reach this manager: an interface, an IP address or a host name, with or without :port (default: detected)")
	f.StringVar(&o.socket, "socket", warden.DefaultSocket, "path of the local socket")
	o.docker.add(f)
	o.discovery.add(f)
	o.guard.add(f)
	o.backups.add(f)
	f.StringVar(&o.executor, "executor", "auto", "how to run tasks: process runs programs of this host (image \"host\") and images without a Docker Engine, docker runs images on a Docker Engine, auto uses the engine for images if the node has one, and process otherwise")
	f.StringVar(&o.hostname, "hostname", "", "name that this node reports (default: the host name, also after it changes)")
	f.StringArrayVar(&o.generic, "generic-resource", nil, "number of things that tasks of this node can reserve: `KIND=N`, such as gpu=2")
	f.StringArrayVar(&o.engineLabels, "engine-label", nil,
		"label `KEY=VALUE` that this node reports about itself; do not rely on it for security")
	f.StringSliceVar(&o.mirrors, "registry-mirror", nil, "URL of a mirror to ask before Docker Hub, or REGISTRY=URL for another registry; may be repeated. A Docker Engine uses its own mirrors")
	f.StringVar(&o.logTLSDir, "log-tls-dir", settingsDir+"/log-tls",
		"folder that may have a subfolder HOST:PORT for each syslog server, with ca.pem, and with cert.pem and key.pem for this node")
	f.StringVar(&o.unlockProgram, "unlock-program", "", "absolute path of a program with which this manager unlocks itself if the cluster allows that, such as /usr/lib/warden/unlock-tpm2 (default: none)")
	f.StringVar(&o.seal, "seal", "", "tpm or off. With tpm, a worker seals its keys to the TPM, and a manager unlocks itself "+
		"if the cluster allows that. With off, a worker stores its keys in clear (default: leave the key file as it is)")
	f.StringVar(&o.tpmDevice, "tpm2-device", tpm.DefaultDevice, "TPM for --seal, and for tokens and zone keys from \"wardenctl seal\"")
	f.StringVar(&o.metrics, "metrics", "", "address[:port] that serves metrics for Prometheus; a port alone means loopback (default: off)")
	f.StringVar(&o.crl, "crl", "", "address[:port] where a manager serves revocation lists for programs outside the cluster, as /issuing.crl, /root.crl and /company.crl; a port alone means loopback (default: off)")
	f.StringVar(&o.logLevel, "log-level", "info", "lowest level to log: debug, info, warn or error")
	f.StringVar(&o.logFormat, "log-format", "text", "format of the log: text or json")
	return cmd
}

// variableOf looks up the environment variable that stands for a flag.
func variableOf(f *pflag.Flag) (name, value string, isSet bool) {
	name = "WARDEN_" + strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_"))
	value, isSet = os.LookupEnv(name)
	return name, value, isSet
}

// fromEnvironment sets each flag that is missing on the command line from its WARDEN_* variable.
func fromEnvironment(flags *pflag.FlagSet) (err error) {
	flags.VisitAll(func(f *pflag.Flag) {
		if name, v, ok := variableOf(f); ok && !f.Changed && err == nil {
			if serr := flags.Set(f.Name, v); serr != nil {
				err = warden.Recode(warden.CodeUsage, "reading "+name, typedflag.Plain(serr))
			}
		}
	})
	return err
}

func (o options) config(cmd *cobra.Command) (daemon.Config, error) {
	cfg := daemon.Config{
		StateDir: o.stateDir, Listen: o.listen, Advertise: o.advertise, Socket: o.socket, Hostname: o.hostname, Version: version, Metrics: o.metrics, CRL: o.crl,
		EngineLabels: map[string]string{}, GenericResources: map[string]int64{}, RegistryMirrors: o.mirrors, LogTLSDir: o.logTLSDir,
	}
	usage := func(op, format string, args ...any) error {
		return warden.Errorf(warden.CodeUsage, op, format, args...)
	}
	var level slog.Level
	if err := level.UnmarshalText([]byte(o.logLevel)); err != nil {
		return cfg, usage("reading --log-level", "%q is not debug, info, warn or error", o.logLevel)
	}
	switch opts := (&slog.HandlerOptions{Level: level}); o.logFormat {
	case "text":
		cfg.Logger = slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), opts))
	case "json":
		cfg.Logger = slog.New(slog.NewJSONHandler(cmd.ErrOrStderr(), opts))
	default:
		return cfg, usage("reading --log-format", "%q is not text or json", o.logFormat)
	}
	if err := dropCapabilities(); err != nil {
		protection.OfProcess.Drop(cfg.Logger, protection.Capabilities, err)
	}
	if _, _, err := net.SplitHostPort(o.listen); err != nil {
		return cfg, usage("reading --listen", "%v", err)
	}
	if len(cfg.Hostname) > warden.HostnameMax || !utf8.ValidString(cfg.Hostname) {
		return cfg, usage("reading --hostname", "a host name has at most %d bytes of UTF-8", warden.HostnameMax)
	}
	if cfg.UnlockProgram = o.unlockProgram; o.unlockProgram != "" && (!filepath.IsAbs(o.unlockProgram) || !utf8.ValidString(o.unlockProgram)) {
		return cfg, usage("reading --unlock-program", "%q is not an absolute path", o.unlockProgram)
	}
	seal, err := parseSeal(o.seal)
	if err != nil {
		return cfg, err
	}
	cfg.Seal, cfg.TPMDevice = seal, o.tpmDevice
	if len(o.engineLabels) > warden.LabelsMax {
		return cfg, usage("reading --engine-label", "at most %d labels are allowed", warden.LabelsMax)
	}
	for _, l := range o.engineLabels {
		k, v, ok := strings.Cut(l, "=")
		if !ok || k == "" || len(k) > warden.LabelKeyMax || len(v) > warden.LabelValueMax || !utf8.ValidString(l) {
			return cfg, usage("reading --engine-label", "%q is not k=v, is not UTF-8, or is too long", l)
		}
		cfg.EngineLabels[k] = v
	}
	for _, g := range o.generic {
		if err := taskspec.AddGeneric(cfg.GenericResources, typed.PlainCounts(g)); err != nil {
			return cfg, usage("reading --generic-resource", "%v", err)
		}
	}
	if err := image.Mirrors(o.mirrors).Check(); err != nil {
		return cfg, warden.Hint(usage("reading --registry-mirror", "%v", err), warden.HintOf(err))
	}
	dir, err := filepath.Abs(o.stateDir)
	if err != nil {
		return cfg, usage("reading --state-dir", "%v", err)
	}
	if err := checkDaemonOwner(dir); err != nil {
		return cfg, err
	}
	cfg.StateDir = dir
	if cfg.Backups, err = o.backups.plan(cmd.Flags(), dir); err != nil {
		return cfg, err
	}
	if err := o.discovery.configure(&cfg); err != nil {
		return cfg, err
	}
	if err := o.guard.configure(cmd.Flags(), &cfg); err != nil {
		return cfg, err
	}
	if err := o.configureDocker(&cfg); err != nil {
		return cfg, err
	}
	// A disk counts as new only until the executor has written to it.
	tasks := filepath.Join(dir, "tasks")
	durable.ProtectNewDisk(dir)
	durable.ProtectNewDisk(tasks)
	cfg.Executor, err = o.newExecutor(cmd.Context(), tasks, cfg.Logger)
	if err != nil || os.Geteuid() != 0 {
		return cfg, err
	}
	cfg.Network = func(ctx context.Context) (daemon.Network, error) {
		return plane.Start(ctx, plane.Config{StateDir: dir, Version: version, Logger: cfg.Logger.With("part", "network")})
	}
	cfg.GuardedNetwork = func(ctx context.Context, l *ledger.Ledger) (daemon.Network, error) {
		return plane.Start(ctx, plane.Config{StateDir: dir, Version: version, Logger: cfg.Logger.With("part", "network"), Guard: l})
	}
	cfg.EngineVolumes = o.engineVolumes().Watch(cmd.Context())
	return cfg, nil
}
