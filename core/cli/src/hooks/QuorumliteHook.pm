# Loads the VFS into the SQLite of DBD::SQLite, before its first connection under `quorumlite run`.

package QuorumliteHook;

use strict;
no warnings 'redefine';
use XSLoader ();

our $has_vfs = !$ENV{QUORUMLITE_VFS};

sub wrap_login {
    my $login = \&DBD::SQLite::db::_login;
    *DBD::SQLite::db::_login = sub {
        $has_vfs ||= do {
            local $has_vfs = 1;
            my $scratch = DBI->connect('dbi:SQLite::memory:', '', '', {RaiseError => 1});
            $scratch->sqlite_enable_load_extension(1);
            $scratch->sqlite_load_extension($ENV{QUORUMLITE_EXTENSION});
        };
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
