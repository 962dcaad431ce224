package e2e

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"warden"
)

// shipReleases follows the first application's page through a good release, a rollback, a failing
// migration and a missing image. Customers visit the shop meanwhile, and no request may fail. run
// runs a section of the page.
func shipReleases(t *testing.T, world teamWorld, onM4 func(line string) string, run func(heading string)) {
	wantColumns := func(when, want string) {
		t.Helper()
		const query = `SELECT column_name FROM information_schema.columns WHERE table_name = 'orders' ORDER BY 1`
		out := onM4(`wardenctl service exec shop_db psql -U postgres -d app -Atc "` + query + `"`)
		if got := strings.Join(strings.Fields(out), " "); got != want {
			t.Errorf("%s, the orders have the columns %q, want %q", when, got, want)
		}
	}
	tasksOf := func(service string) string { return onM4("wardenctl service ps -q " + service + " | sort") }
	wantAnswers := keepVisiting(t, world)

	wantColumns("in release 1", "placed")
	run("Deploy from CI")
	wantColumns("in release 2", "placed total")
	run("Roll back")
	wantColumns("after the rollback", "placed total")

	// The later migrations must log in with this new password.
	migrations := tasksOf("shop_migrate")
	onM4("wardenctl --timeout 5m secret rotate --job shop_url")
	onM4("wardenctl --timeout 5m service scale --detach=false shop_web=2") // only waits
	if got := tasksOf("shop_migrate"); got != migrations {
		t.Errorf("after a new password, the migration has the tasks %q, want the earlier ones %q", got, migrations)
	}

	run("When a release fails")
	wantColumns("after the failed migration", "placed total")

	// The database has one task, which must stop before another starts. It keeps serving, because
	// its node pulls the next image first.
	const deploy = "IMAGE=" + teamRegistry + "/shop/web:1 wardenctl --timeout 5m stack deploy --detach=false -c stack.yml shop 2>&1"
	database := tasksOf("shop_db")
	if out := onM4("! POSTGRES_IMAGE=$POSTGRES_IMAGE:missing " + deploy); !strings.Contains(out, "the update is paused") {
		t.Errorf("a deploy without the database's image = %q, want a paused update", out)
	}
	onM4(deploy)
	if got := tasksOf("shop_db"); got != database {
		t.Errorf("after a missing image, the database has the tasks %q, want the earlier ones %q", got, database)
	}

	wantAnswers("release 1, orders: 1\n", "release 2, orders: 1\n")
}

// keepVisiting asks the shop again and again, and fails the test for each request that fails. The
// returned function ends the visits, and wants exactly these answers, in sorted order.
func keepVisiting(t *testing.T, world teamWorld) (wantAnswers func(want ...string)) {
	ctx, cancel := context.WithCancel(t.Context())
	answers := map[string]int{}
	var visitor sync.WaitGroup
	t.Cleanup(visitor.Wait)
	visitor.Go(func() {
		for ctx.Err() == nil {
			if answer, err := world.visit(); err != nil {
				t.Errorf("a request failed at %s: %v", time.Now().Format(time.StampMilli), err)
			} else {
				answers[answer]++
			}
			warden.Sleep(ctx, 100*time.Millisecond)
		}
	})
	return func(want ...string) {
		t.Helper()
		cancel()
		visitor.Wait()
		t.Logf("the shop's answers: %#v", answers)
		if got := slices.Sorted(maps.Keys(answers)); !slices.Equal(got, want) {
			t.Errorf("the shop has answered %q, want %q", got, want)
		}
	}
}
