"""Roundcube under PHP-FPM, which starts as root and runs the application as www-data."""

import contextlib
import re
import shlex
import shutil
import subprocess
from copy import copy

from common import check, kill

from ..application import CLIENTS, PASSWORD, Application, create_opener, free_port
from ..packages import Debian

USER = "www-data"
PHP_PACKAGES = "fpm common opcache sqlite3 intl mbstring xml"
EXTENSIONS = "pdo pdo_sqlite intl mbstring xml dom ctype fileinfo iconv"
FPM = """
[global]
error_log = {folder}/fpm.log
[www]
user = www-data
group = www-data
listen = 127.0.0.1:{fastcgi}
pm = static
pm.max_children = 4
clear_env = no
"""
PHP = """
extension_dir = {root}/usr/lib/php/20220829
include_path = {root}/usr/share/php:/usr/share/php
auto_prepend_file = {folder}/path.php
zend_extension = opcache
""" + "".join(f"extension = {name}\n" for name in EXTENSIONS.split())
SETTINGS = """<?php
$config['db_dsnw'] = 'sqlite:///{folder}/db/roundcube.db?mode=0640';
$config['imap_host'] = '127.0.0.1:{imap}';
$config['des_key'] = 'the same on all machines';
$config['temp_dir'] = '{folder}/temp';
$config['log_dir'] = '{folder}/logs';
$config['plugins'] = [];
$config['addressbook_pagesize'] = 1000;
"""
FILES = {
    "fpm.conf": FPM,
    "php/settings.ini": PHP,
    # The installation is not at Debian's paths here.
    "path.php": "<?php define('INSTALL_PATH', '{root}/var/lib/roundcube/');",
    "config/config.inc.php": SETTINGS,
}
LIGHTTPD = """
server.modules = ("mod_indexfile", "mod_fastcgi")
server.bind = "127.0.0.1"
server.port = {port}
server.document-root = "{root}/usr/share/roundcube"
index-file.names = ("index.php")
server.upload-dirs = ("{folder}")
fastcgi.server = (".php" => (("host" => "127.0.0.1", "port" => {fastcgi}, "disable-time" => 0)))
"""
DOVECOT = """
protocols = imap
listen = 127.0.0.1
ssl = no
base_dir = {folder}/dovecot
state_dir = {folder}/dovecot
log_path = /dev/stderr
default_login_user = nobody
default_internal_user = daemon
default_internal_group = daemon
first_valid_uid = 1
mail_location = maildir:{folder}/mail/%u
passdb {{
  driver = static
  args = password={password}
}}
userdb {{
  driver = static
  args = uid=mail gid=mail
}}
service imap-login {{
  inet_listener imap {{
    port = {imap}
  }}
}}
"""


def with_mount(*arguments):
    """The start of a command line that runs with one more mount, which no other process sees."""
    script = f'mount {shlex.join(map(str, arguments))} && exec "$@"'
    return ["unshare", "--mount", "sh", "-c", script, "sh"]


def token(page):
    return re.search(r'"request_token":"(\w+)"', page)[1]


def common_path(folder):
    """Where each machine sees its folder. Roundcube stores the absolute paths of attachments."""
    return folder.parents[1] / "roundcube"


class Roundcube(Application):
    title = "Roundcube"
    language = "PHP"
    instances = "Yes"
    packages = (
        Debian(
            "roundcube-core",
            "roundcube-sqlite3",
            "dovecot-imapd",
            "lighttpd",
            *(f"php8.2-{name}" for name in PHP_PACKAGES.split()),
        ),
    )
    command = "php-fpm8.2 --nodaemonize --fpm-config fpm.conf"
    databases = ("db/",)
    files = ("temp",)
    ready = "/index.php"
    writes = 10
    needs_root = True

    def __init__(self, home, env):
        super().__init__(home, env)
        self.root = home / "root"
        ports = {"port": self.port, "fastcgi": free_port(), "imap": free_port()}
        self.values = ports | {"root": self.root, "password": PASSWORD}

    def launcher(self, folder):
        return [
            *with_mount("--bind", folder, common_path(folder)),
            "env",
            "-C",
            common_path(folder),
        ]

    def configure(self, folder, port):
        seen = common_path(folder)
        seen.mkdir(exist_ok=True)
        can_read = subprocess.run(["test", "-r", folder], user=USER).returncode == 0
        check(can_read, f"{USER} cannot read {folder}. Choose another folder with --cache")
        for name in "php", "config", "temp", "logs":
            (folder / name).mkdir()
        for name in "db", "temp", "logs":
            shutil.chown(folder / name, USER, USER)
            (folder / name).chmod(0o750)
        for name, text in FILES.items():
            (folder / name).write_text(text.format(folder=seen, **self.values))
        for name in "defaults.inc.php", "mimetypes.php":
            shutil.copy(self.root / "etc/roundcube" / name, folder / "config")
        return {
            "PATH": f"{self.root}/usr/sbin:{self.env['PATH']}",
            "PHP_INI_SCAN_DIR": str(seen / "php"),
            "ROUNDCUBE_CONFIG_DIR": str(seen / "config"),
        }

    @contextlib.contextmanager
    def other_servers(self, folder):
        """The mail server, and a web server that passes requests to the active PHP-FPM."""
        (folder / "mail").mkdir()
        shutil.chown(folder / "mail", "mail", "mail")
        servers = ("dovecot", DOVECOT, ["-F", "-c"]), ("lighttpd", LIGHTTPD, ["-D", "-f"])
        # Dovecot works only at Debian's paths.
        overlay = with_mount(
            "-t", "overlay", "-o", f"lowerdir={self.root}/usr:/usr", "none", "/usr"
        )
        with contextlib.ExitStack() as stack:
            for name, text, flags in servers:
                settings = folder / f"{name}.conf"
                settings.write_text(text.format(folder=folder, **self.values))
                log = stack.enter_context(open(folder / f"{name}.log", "w"))
                command = [*overlay, f"/usr/sbin/{name}", *flags, settings]
                options = {"stdout": log, "stderr": log, "start_new_session": True}
                stack.callback(kill, subprocess.Popen(command, env=self.env, **options))
            yield

    def page(self, query, **options):
        return self.request(f"/index.php?{query}", **options).decode()

    def log_in(self, user="reader"):
        form = {"_user": user, "_pass": PASSWORD, "_token": token(self.page("_task=login"))}
        self.token = token(self.page("_task=login&_action=login", form=form))

    def is_logged_in(self):
        return '"task":"mail"' in self.page("_task=mail")

    def set_up(self):
        # Each client is a user with a browser, and has begun a message.
        self.users = [copy(self) for _ in range(CLIENTS)]
        for number, user in enumerate(self.users):
            user.opener = create_opener()
            user.log_in(f"user{number}")
            page = user.page("_task=mail&_action=compose")
            user.message = re.search(r'"compose_id":"(\w+)"', page)[1]
        self.log_in()

    def write(self, client, key):
        user = self.users[client]
        contact = {"_name": key, "_email[]": f"{key}@example.org", "_subtype_email[]": "home"}
        form = contact | {"_source": 0, "_framed": 1, "_token": user.token}
        page = user.page("_task=addressbook&_action=save", form=form)
        check("Successfully saved" in page, f"the contact was not saved\n{page[-1000:]}")
        return client

    def contacts(self, client, query):
        answer = self.users[client].request(f"/index.php?_task=addressbook&_remote=1&{query}")
        return re.findall(r'add_contact_row\([^{]+{"name":"(key\w+)"', answer["exec"])

    def read(self):
        lists = (self.contacts(client, "_action=list&_source=0") for client in range(CLIENTS))
        return [key for keys in lists for key in keys]

    def upload(self, item, name, data):
        user = self.users[item]
        path = f"/index.php?_task=mail&_id={user.message}"
        form = {"_token": user.token}
        upload = f"{path}&_action=upload&_remote=1"
        script = user.send_file(upload, "_attachments[]", name, data, form)["exec"]
        file = re.search(r'add2attachment_list\("(\w+)"', script)
        check(file, f"the file was not attached\n{script}")
        return item, f"{path}&_action=display-attachment&_file={file[1]}"

    def download(self, address):
        client, path = address
        return self.users[client].request(path)

    def search(self, key):
        lists = (self.contacts(client, f"_action=search&_q={key}") for client in range(CLIENTS))
        return [key for keys in lists for key in keys]
