package secrets

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/secrets/recipe"
)

// valueSource says where "create" and "rotate" get their value: from a file, or from the leader.
type valueSource struct {
	of       FileKind
	generate bool
	length   uint32
	alphabet string
	every    time.Duration // --rotate-every
	job      bool          // a job makes the value; only "rotate" has this flag
	round    api.RoundOptions
}

// add completes the command's usage line, and gives the command its arguments. Only the commands
// for secrets get the flags that generate a value.
func (s *valueSource) add(c *cli.Run, cmd *cobra.Command) {
	c.SignFlags(cmd)
	if s.of.Kind != api.Kind_KIND_SECRET {
		cmd.Args = opt.Takes(2, 2)
		return
	}
	cmd.Use += "|--generate"
	cmd.Args = s.check
	c.UnguardedFlag(cmd)
	f := cmd.Flags()
	f.BoolVar(&s.generate, "generate", false, "make a random value that is shown to nobody")
	f.Uint32Var(&s.length, "length", 0, "generate `N` characters")
	f.StringVar(&s.alphabet, "alphabet", "", "generate from this `ALPHABET`: "+recipe.Choices())
	opt.Var(f, &s.every, "rotate-every", "duration", "generate a new value with this period, such as 30d; 0 means never",
		opt.ZeroOr(opt.ParseDuration))
}

// addJob declares the flags that ask a job for the value.
func (s *valueSource) addJob(cmd *cobra.Command) {
	cmd.Use += "|--job"
	f := cmd.Flags()
	f.BoolVar(&s.job, "job", false, "start a round of the job that makes the secret, and wait for it")
	f.BoolVar(&s.round.NewSeed, "new-seed", false, "give up an open or failed round, and generate another seed (with --job)")
	f.BoolVar(&s.round.Eviction, "compromised", false,
		"the value has leaked: run the job as after the theft of a node, and do not wait for unreachable nodes (with --job)")
}

// check refuses arguments and flags that contradict each other.
func (s *valueSource) check(cmd *cobra.Command, args []string) error {
	given := cmd.Flags().Changed
	switch {
	case !s.generate && (given("length") || given("alphabet")):
		return opt.Usage(cmd, "--length and --alphabet require --generate")
	case !s.generate && given("rotate-every"):
		return opt.Usage(cmd, "--rotate-every requires --generate")
	case !s.job && (s.round.NewSeed || s.round.Eviction):
		return opt.Usage(cmd, "--new-seed and --compromised require --job")
	case s.job && (s.generate || len(args) == 2):
		return opt.Usage(cmd, "--job conflicts with --generate, and with a value from a file")
	case s.job:
	case !s.generate:
		return opt.Takes(2, 2)(cmd, args)
	case len(args) == 2:
		return warden.Hint(warden.Errorf(warden.CodeUsage, "", "--generate conflicts with a value from a file or standard input"),
			"give only the name of the secret; --length and --alphabet say what to generate")
	case given("length") && s.length == 0: // In a request, 0 means the default.
		return warden.Hint(warden.Errorf(warden.CodeUsage, "", "--length cannot be 0"),
			fmt.Sprintf("give a number of characters, such as %d", recipe.DefaultLength))
	}
	return opt.Takes(1, 1)(cmd, args)
}

// read returns either the value, which the caller wipes, or the recipe. what names the value in a
// prompt.
func (s *valueSource) read(c *cli.Run, cmd *cobra.Command, what string, args []string) (data []byte, asked *api.SecretRecipe, err error) {
	if !s.generate {
		data, err = s.of.read(c, cmd.Context(), what, args[1])
		return data, nil, err
	}
	asked = &api.SecretRecipe{Length: s.length}
	if cmd.Flags().Changed("alphabet") {
		asked.Alphabet, err = recipe.ParseAlphabet(s.alphabet)
	}
	return nil, asked, err
}
