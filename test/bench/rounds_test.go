package bench

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"warden/api"
	"warden/executor"
	"warden/internal/sensitive"
	"warden/test/testcluster"
)

// BenchmarkRound times `wardenctl secret rotate --job` with the real daemons of three managers and
// a worker. The command asks for a round, and ends once the managers have stored the value. The job
// is a `host` task with a seed, and measures its own time. ms/round is the median of the command's
// time less the job's time, so it includes the start of the task and of wardenctl.
//
// The goal is at most 1 s. A job that runs for a while is the harder case, because the leader then
// looks less often whether the task is complete.
func BenchmarkRound(b *testing.B) {
	testcluster.Root(b)
	c := testcluster.New(b)
	m := c.Host("m1")
	m.Ctl("swarm", "init")
	c.Host("m2").Join(m.Token("manager"), m)
	c.Host("m3").Join(m.Token("manager"), m)
	c.Host("w1").Join(m.Token("worker"), m)
	for _, seconds := range []string{"0", "6"} {
		b.Run("job="+seconds+"s", func(b *testing.B) {
			name := "job" + seconds
			m.Ctl("service", "create", "--detach=false", "--name", name, "--constraint", "node.hostname==w1", "--makes", name, "--seed", name+"-seed",
				"host", "bash", "-c", `began=${EPOCHREALTIME/./}; sleep $1; cat /run/secrets/$0-seed >/run/next/$0; `+
					`echo $((${EPOCHREALTIME/./} - began))`, name, seconds)
			var beyond []float64
			for b.Loop() {
				began := time.Now()
				m.Ctl("secret", "rotate", "--job", name)
				took := time.Since(began)
				printed := strings.Fields(m.Ctl("service", "logs", "--raw", name))
				own := time.Duration(must[int](b)(strconv.Atoi(printed[len(printed)-1]))) * time.Microsecond
				beyond = append(beyond, (took-own).Seconds()*1e3)
			}
			b.ReportMetric(median(beyond), "ms/round")
			b.ReportMetric(slices.Max(beyond), "ms/round-max")
		})
	}
}

// BenchmarkIdleRenewals measures the CPU of a sole manager with one worker, first without secrets
// and then with 1,000 secrets of which none is due. Jobs with cron schedules make half of the
// secrets, and the leader generates the others with a period. Each span is longer than the minute
// after which the leader looks at its schedules again.
//
// The goal is a difference of less than 1 % of a core.
func BenchmarkIdleRenewals(b *testing.B) {
	const each, span = 500, 65 * time.Second
	for b.Loop() {
		f := newFleet(b)
		c := newCluster(b, 1)
		f.join(c, 1, 1, true)
		f.open()
		c.awaitReady(f.ids)
		idle := func() float64 {
			before := cpu(b)
			<-time.After(span)
			return (cpu(b) - before).Seconds() / span.Seconds() * 100
		}
		b.ReportMetric(idle(), "%core-without")
		for i := range each {
			call[api.ChangeReply](c, api.Control_CreateSecret_FullMethodName, &api.CreateSecretRequest{
				Name: fmt.Sprint("generated", i), Generate: &api.SecretRecipe{}, RotateEveryNs: int64(24*time.Hour + time.Duration(i)*time.Minute)})
			job := service(fmt.Sprint("job", i), 1, "host")
			job.Spec.Mode, job.Spec.Update = api.ServiceMode_SERVICE_MODE_REPLICATED_JOB, nil
			job.Spec.Task.Restart = api.RestartCondition_RESTART_NONE
			job.Spec.Task.Makes = &api.Making{Secrets: []string{fmt.Sprint("made", i)}}
			job.Spec.Schedule = &api.Schedule{Cron: fmt.Sprintf("%d %d * * *", i%60, (time.Now().UTC().Hour()+12)%24)}
			call[api.ChangeReply](c, api.Control_CreateService_FullMethodName, job)
		}
		await(b, "each job has made its secret", func() bool {
			return !slices.ContainsFunc(c.leader().m.Store().View().ServicesWithRounds(), func(s *api.Service) bool { return !s.Rounds.Settled() })
		})
		b.ReportMetric(idle(), "%core-with")
		f.client.Close()
		c.close()
	}
}

// makerTask is the task of a maker on a simulated node. It completes at once, and its ID is the
// value of each secret.
type makerTask struct{ *task }

func (makerTask) Wait(context.Context) (executor.Exit, error) { return executor.Exit{}, nil }
func (makerTask) LostNext() bool                              { return false }
func (makerTask) DropNext()                                   {}

func (t makerTask) TakeNext(names []string) (map[string]sensitive.Bytes, error) {
	values := map[string]sensitive.Bytes{}
	for _, name := range names {
		values[name] = sensitive.New([]byte(t.id))
	}
	return values, nil
}
