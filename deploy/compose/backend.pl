# The web server behind the gates. Debian's smallest image has Perl, so it needs no image of its own.

use strict;
use warnings;
use IO::Socket::INET;

my $body = "The gate has admitted this request.\n";
my $server = IO::Socket::INET->new(LocalPort => 9090, Listen => 128, ReuseAddr => 1) or die "port 9090: $!\n";
$SIG{CHLD} = 'IGNORE';
while (1) {
    my $client = $server->accept or next;
    next if fork // 1;
    alarm 10;
    while (my $line = <$client>) { last if $line eq "\r\n" }
    printf $client "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s", length $body, $body;
    exit;
}
