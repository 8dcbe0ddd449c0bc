"""PostfixAdmin: lighttpd starts PHP's FastCGI processes, which connect anew for each request."""

import re
import shutil
from copy import copy

from common import check

from ..application import PASSWORD, Application, create_opener
from ..packages import Debian

PHP_PACKAGES = "cgi", "common", "mbstring", "sqlite3"
LIGHTTPD = """
server.modules = ("mod_fastcgi")
server.bind = "127.0.0.1"
server.port = {port}
server.document-root = "{folder}/site/public"
fastcgi.server = (".php" => ((
    "bin-path" => "{usr}/bin/php-cgi8.2",
    "bin-environment" => ("PHP_FCGI_CHILDREN" => "4"),
    "socket" => "php.socket",
    "max-procs" => 1,
)))
"""
SETTINGS = """<?php
$CONF['database_type'] = 'sqlite';
$CONF['database_name'] = '{folder}/postfix.db';
$CONF['emailcheck_resolve_domain'] = 'NO';
$CONF['password_validation'] = [];
"""
PHP = """
extension_dir = {usr}/lib/php/20220829
session.save_path = {folder}/sessions
""" + "".join(f"extension = {name}\n" for name in ("ctype", "mbstring", "pdo", "pdo_sqlite"))
FILES = {
    "lighttpd.conf": LIGHTTPD,
    "php/settings.ini": PHP,
    "site/dbconfig.inc.php": "<?php $dbtype = $dbuser = $dbpass = $dbname = '';",
    "site/config.local.php": SETTINGS,
}


class PostfixAdmin(Application):
    title = "PostfixAdmin"
    language = "PHP"
    instances = "Yes"
    packages = (Debian("postfixadmin", "lighttpd", *(f"php8.2-{n}" for n in PHP_PACKAGES)),)
    installer = (
        "touch postfix.db && php site/public/upgrade.php"
        " && site/scripts/postfixadmin-cli admin add admin@example.com"
        f" --superadmin 1 --active 1 --password {PASSWORD} --password2 {PASSWORD}"
    )
    # lighttpd starts no PHP if the socket still belongs to a killed process that has not ended yet.
    before = "rm -f php.socket-0"
    command = "lighttpd -D -f lighttpd.conf"
    databases = ("postfix.db",)
    files = ("sessions",)
    ready = "/main.php"
    writes = 10

    def configure(self, folder, port):
        usr = self.home / "root/usr"
        # The settings must be beside the code, where the package has links to /etc and /var.
        links = shutil.ignore_patterns("config.local.php", "templates_c")
        shutil.copytree(usr / "share/postfixadmin", folder / "site", ignore=links)
        for name in "site/templates_c", "sessions", "php":
            (folder / name).mkdir()
        for name, text in FILES.items():
            (folder / name).write_text(text.format(folder=folder, port=port, usr=usr))
        return {"PATH": f"{usr}/sbin:{self.env['PATH']}", "PHP_INI_SCAN_DIR": str(folder / "php")}

    def log_in(self):
        self.submit("/login.php", {"fUsername": "admin@example.com", "fPassword": PASSWORD})

    def is_logged_in(self):
        return b'name="fPassword"' not in self.request("/main.php")

    def new_session(self):
        """Returns another client, because a kill can empty the file of a session that is in use."""
        session = copy(self)
        session.opener = create_opener()
        session.log_in()
        return session

    def set_up(self):
        self.log_in()
        self.add("domain", domain="example.com", aliases=0, mailboxes=0, password_expiry=365)

    def submit(self, path, form):
        token = re.search(rb'name="token" value="(\w+)"', self.request(path))
        check(token, f"{path} has no form")
        return self.request(path, form=form | {"token": token[1]}).decode()

    def add(self, table, **values):
        form = {f"value[{name}]": value for name, value in (values | {"active": 1}).items()}
        page = self.new_session().submit(f"/edit.php?table={table}", form)
        check(re.search("has been (added|created)", page), f"no {table} was added\n{page[-2000:]}")

    def write(self, client, key):
        self.add("alias", localpart=key, domain="example.com", goto="to@example.org")

    def read(self):
        return self.search("key")

    def search(self, key):
        table = self.request(f"/list.php?table=alias&output=csv&search[_]={key}").decode()
        return re.findall(r"^(key\w+)@example.com", table, re.MULTILINE)
