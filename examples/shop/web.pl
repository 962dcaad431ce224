# This program stands in for yours. It stores an order for each POST, and answers each request with
# the number of orders. It serves one client at a time.
use strict;
use IO::Socket::INET;

$| = 1;
$SIG{PIPE} = 'IGNORE';
# A busy node can send a connection after the stop signal, so the program listens for 2 s more.
my $end;
$SIG{TERM} = sub { $end = time + 2 };

# Warden replaces the task when the login changes, so the program reads the file only once.
open my $secret, '<', '/run/secrets/url' or die "reading /run/secrets/url: $!\n";
@ENV{qw(PGUSER PGPASSWORD PGHOST PGDATABASE)} = <$secret> =~ m{//(.+?):(.+)@(.+)/(.+)};
$ENV{PGCONNECT_TIMEOUT} = 10;

my $server = IO::Socket::INET->new(LocalPort => 8000, Listen => 128, ReuseAddr => 1, Timeout => 1) or die "listening: $!\n";
print "release $ENV{RELEASE} listens on port 8000\n";
while (1) {
    my $client = $server->accept;
    last if !$client && $end && time > $end;
    next if !$client;
    my $request = <$client> or next;
    while (<$client>) { last if /^\r?$/ }
    my $sql = $request =~ /^POST / ? 'INSERT INTO orders (placed) VALUES (now());' : '';
    my $count = `psql -XqtAc '$sql SELECT count(*) FROM orders'`;
    print $client $? ? "HTTP/1.0 503 No database\r\n\r\n" : "HTTP/1.0 200 OK\r\n\r\nrelease $ENV{RELEASE}, orders: $count";
}
