# Usage: calls.pl SQL. test_single_row.py describes the output.

use strict;
use DBI;

my $sql = shift;
my $db = DBI->connect('dbi:SQLite:app.db', '', '', {RaiseError => 1, PrintError => 0});
$db->do('PRAGMA foreign_keys = ON');
my %calls = (
    selectrow_array => sub { ($db->selectrow_array($sql))[0] },
    selectrow_arrayref => sub { $db->selectrow_arrayref($sql)->[0] },
    selectrow_hashref => sub { $db->selectrow_hashref($sql)->{v} },
    selectall_arrayref => sub { $db->selectall_arrayref($sql)->[0][0] },
);
for my $name (sort keys %calls) {
    my $result = eval { $calls{$name}->() } // $@;
    chomp $result;
    print "$name: $result\n";
}
