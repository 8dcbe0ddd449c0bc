"""MediaWiki on PHP: each request opens the wiki, its job queue and its caches anew."""

from common import check

from ..application import PASSWORD, Application
from ..packages import Debian

MODULES = "common opcache sqlite3 intl mbstring xml"
EXTENSIONS = "pdo pdo_sqlite intl mbstring xml dom xmlreader ctype fileinfo iconv"
# The installer writes its own machine's folder into the settings, and the machines' folders differ.
INSTALLER = f"""
php $WIKI/maintenance/install.php --dbtype sqlite --dbpath $PWD/data --dbname wiki
--confpath $TMPDIR --server http://127.0.0.1:$PORT --scriptpath '' --skins Vector
--pass {PASSWORD} Test Admin && mkdir -p config
&& sed "s|\\"$PWD|dirname(__DIR__) . \\"|" $TMPDIR/LocalSettings.php > config/LocalSettings.php
&& cat uploads.php >> config/LocalSettings.php
"""
UPLOADS = """
$wgEnableUploads = true;
$wgFileExtensions[] = "txt";
$wgUploadDirectory = dirname(__DIR__) . "/images";
"""


class MediaWiki(Application):
    title = "MediaWiki"
    language = "PHP"
    instances = "Yes"
    packages = (
        Debian("mediawiki", "mediawiki-classes", *(f"php8.2-{name}" for name in MODULES.split())),
    )
    installer = INSTALLER.replace("\n", " ")
    command = "php -S 127.0.0.1:$PORT -t $WIKI"
    databases = ("data/",)
    files = ("config", "images")
    ready = "/api.php?action=query&meta=siteinfo&format=json"
    writes = 8
    indexes_late = True

    def configure(self, folder, port):
        root = self.home / "root"
        [libraries] = root.glob("usr/lib/php/2*")
        lines = [f"extension_dir={libraries}", "zend_extension=opcache"]
        lines += [f"extension={name}" for name in EXTENSIONS.split()]
        (folder / "php").mkdir()
        (folder / "php/extensions.ini").write_text("\n".join(lines))
        (folder / "uploads.php").write_text(UPLOADS)
        return {
            "MW_CONFIG_FILE": str(folder / "config/LocalSettings.php"),
            "PORT": str(port),
            "WIKI": str(root / "usr/share/mediawiki"),
            "PHP_INI_SCAN_DIR": str(folder / "php"),
            "PHP_CLI_SERVER_WORKERS": "4",
        }

    def call(self, action, **parameters):
        form = {"action": action, "format": "json"} | parameters
        answer = self.request("/api.php", form=form)
        check(isinstance(answer, dict) and action in answer, f"{action}: {str(answer)[:500]}")
        return answer[action]

    def token(self, kind):
        return self.call("query", meta="tokens", type=kind)["tokens"][f"{kind}token"]

    def set_up(self):
        self.log_in()

    def is_logged_in(self):
        return self.call("query", meta="userinfo")["userinfo"]["name"] == "Admin"

    def log_in(self):
        login = self.call("login", lgname="Admin", lgpassword=PASSWORD, lgtoken=self.token("login"))
        check(login["result"] == "Success", f"login: {login}")
        self.edit_token = self.token("csrf")

    def write(self, client, key):
        text = f"The word is '''{key}'''. See the [[Main Page]]."
        edit = self.call("edit", title=key, text=text, token=self.edit_token)
        check(edit["result"] == "Success", f"edit: {edit}")

    def read(self):
        pages = self.call("query", list="allpages", apprefix="Key", aplimit="max")["allpages"]
        return [page["title"].lower() for page in pages]

    def typical_read(self):
        self.request("/index.php?title=Main_Page")

    def upload(self, item, name, data):
        form = {"action": "upload", "format": "json", "filename": name, "token": self.edit_token}
        answer = self.send_file("/api.php", "file", name, data, form)
        check(answer.get("upload", {}).get("result") == "Success", f"upload: {answer}")
        return "/img_auth.php" + answer["upload"]["imageinfo"]["url"].split("/images")[1]

    def search(self, key):
        found = self.call("query", list="search", srsearch=key, srwhat="text")["search"]
        return [page["title"].lower() for page in found]

    def finish(self, keys):
        self.machine.execute("php", self.home / "root/usr/share/mediawiki/maintenance/runJobs.php")
