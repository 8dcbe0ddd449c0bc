# Loads the VFS into the SQLite of DBD::SQLite, before its first connection under `quorumlite run`.

package QuorumliteHook;

use strict;
no warnings 'redefine';
use XSLoader ();

our $has_vfs = !$ENV{QUORUMLITE_VFS};

# A server may replace the environment later.
my $EXTENSION = $ENV{QUORUMLITE_EXTENSION};

# Only the VFS can open this path.
my $PROBE = '/quorumlite-no-folder/quorumlite-vfs-probe';

sub open_database {
    return DBI->connect("dbi:SQLite:$_[0]", '', '', {RaiseError => 1, PrintError => 0});
}

sub fail {
    my $reason = $_[0] =~ s/\.?\s*\z//r;
    print STDERR "quorumlite: error: the writes of DBD::SQLite would not be replicated: $reason. ",
        "Use a build that can load SQLite extensions.\n";
    require POSIX;
    POSIX::_exit(1);
}

sub load_vfs {
    local $has_vfs = 1;
    local $@;
    eval {
        my $scratch = open_database(':memory:');
        $scratch->sqlite_enable_load_extension(1);
        $scratch->sqlite_load_extension($EXTENSION);
        1;
    } or fail($@);
    eval { open_database($PROBE) } or fail('its SQLite still opens files without the VFS');
}

sub wrap_login {
    my $login = \&DBD::SQLite::db::_login;
    *DBD::SQLite::db::_login = sub {
        load_vfs() unless $has_vfs;
        $has_vfs = 1;
        goto &$login;
    };
}

my $load = \&XSLoader::load;
*XSLoader::load = sub {
    goto &$load unless @_ && $_[0] eq 'DBD::SQLite';
    &$load;
    wrap_login();
};
wrap_login() if defined &DBD::SQLite::db::_login;

1;
