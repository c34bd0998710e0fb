"""The worker's package mirrors and root certificates for a task of its owner.

The user's settings files hold logins, so none is shown. Known keys are read from them, logins are removed from the
addresses, and new files are written into the task's home, where a project's own settings still come first.
"""

from __future__ import annotations

import configparser
import json
import os
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import islice
from urllib.parse import quote, unquote, urlsplit

from mesh.base.text import decode
from node.base.config.sandbox_paths import is_below, refused_path
from node.base.system.files import read_plain
from node.tasks.environment.detect import parse_toml, table
from node.tasks.launcher.bwrap import is_system
from node.tasks.launcher.mounts import Bind, credentials_in, links_to, list_folder

SEARCHED_MAX = 20_000
"""Entries in the top two levels of a mirror among which links are looked for; further links may lead nowhere."""
LINKED_MAX = 200
"""Packages outside a mirror's folder that are shown because it links to them; with more, the mirror is left out."""
_ARCHIVES = (".whl", ".tar.gz", ".zip", ".crate", ".gem", ".jar")

SETTINGS_BYTES_MAX = 4 << 20
"""Bytes read of one of the worker's package settings or certificate files; the rest is ignored."""
_ADDRESS = re.compile(r"((?:sparse\+)?https?://)(?:[^/]*@)?([\w.:\[\]-]+(?:/[\w./%~+@-]*)?)(?:[?#].*)?", re.ASCII)
_FILE_ADDRESS = re.compile(r"file:(?://(?:localhost)?)?(/.*)")
_CERTIFICATES = (
    "SSL_CERT_FILE",
    "REQUESTS_CA_BUNDLE",
    "CURL_CA_BUNDLE",
    "NODE_EXTRA_CA_CERTS",
    "PIP_CERT",
    "CARGO_HTTP_CAINFO",
    "GIT_SSL_CAINFO",
)
_PIP_TRUE = ("1", "true", "yes", "on")
_UV_SWITCHES = ("native-tls", "system-certs")
_GO = ("GOSUMDB", "GONOSUMDB", "GOPRIVATE", "GONOPROXY", "GOINSECURE")
_GRADLE_REDIRECT = """def redirect = { all -> all.withType(MavenArtifactRepository).configureEach {
    if (it.url?.host in ['repo.maven.apache.org', 'repo1.maven.org']) { it.url = mirror; it.allowInsecureProtocol = mirror.startsWith('http:') }
} }
beforeSettings { redirect(it.pluginManagement.repositories); redirect(it.dependencyResolutionManagement.repositories) }
allprojects { redirect(it.repositories); redirect(it.buildscript.repositories) }"""  # noqa: E501


def show_mirror(folder: str, home: str, hidden: Collection[str]) -> tuple[list[Bind], str]:
    """List the read-only mounts for a mirror, or else say why no task gets it.

    Args:
        folder: Its real path.
        home: The user's home.
        hidden: Folders that no task may see.
    """
    if not os.path.isdir(folder):
        return [], "it is no folder"
    if why := _refusal(folder, home, hidden):
        return [], why
    targets = {link: os.path.realpath(link) for link in _links_in(folder)}
    # A link may have come with a download, so it shows nothing but a package.
    packages = {
        link: real
        for link, real in targets.items()
        if not is_below(real, folder)
        and not is_system(real)
        and os.path.isfile(real if real.endswith(_ARCHIVES) else f"{real}/.cargo-checksum.json")
    }
    if len(packages) > LINKED_MAX:
        return [], f"it links to more than {LINKED_MAX} packages in other folders"
    binds = [Bind(folder, optional=True)] * (not is_system(folder))
    for link, real in packages.items():
        if not _refusal(real, home, hidden):
            binds += (*links_to(link), Bind(real, optional=True))
    return binds, ""


def _refusal(path: str, home: str, hidden: Collection[str]) -> str:
    if is_system(path):
        return ""
    if is_below(os.path.realpath(home), path):
        return "it holds the whole home"
    return refused_path(path, hidden) or "it holds credentials" * bool(credentials_in(path, home))


def _links_in(folder: str) -> list[str]:
    top = list(islice(_entries(folder), SEARCHED_MAX))
    below = (inner for one in top if one.is_dir(follow_symlinks=False) for inner in _entries(one.path))
    return sorted(one.path for one in (*top, *islice(below, SEARCHED_MAX - len(top))) if one.is_symlink())


def _entries(folder: str) -> Iterator[os.DirEntry[str]]:
    with suppress(OSError), os.scandir(folder) as entries:
        yield from entries


@dataclass(slots=True)
class Registries:
    """Package settings for one task.

    Attributes:
        files: Contents by path in the task's home.
        env: Variables.
        hosts: ``HOST:PORT`` of each mirror.
        certificates: Files of root certificates on this machine.
        python_index: Address of the mirror for uv, or empty.
        maven_mirrors: Elements for Maven's ``settings.xml``.
        binds: Read-only mounts of the mirrors that are folders.
        left_out: Sentences about the mirrors that the task does not get.
        home: The user's home.
        hidden: Folders that no task may see.
    """

    files: dict[str, str] = field(default_factory=dict)
    env: dict[str, str] = field(default_factory=dict)
    hosts: list[str] = field(default_factory=list)
    certificates: list[str] = field(default_factory=list)
    python_index: str = ""
    maven_mirrors: str = ""
    binds: list[Bind] = field(default_factory=list)
    left_out: list[str] = field(default_factory=list)
    home: str = field(default="/", compare=False)
    hidden: Collection[str] = ()

    def mirror(self, tool: str, value: object, base: str = "") -> str:
        """Return the address of a mirror that may be a folder; empty if there is none, or it is left out.

        Args:
            tool: Name of the package manager, for the user.
            value: An address or a path.
            base: Folder in which a relative path starts; without one it is left out.
        """
        if not isinstance(value, str) or not (text := value.strip().strip("\"'")):
            return ""
        if address := self.address(text):
            return address
        if found := _FILE_ADDRESS.fullmatch(text):
            text = unquote(found[1])
        elif ":" in text or not (base or text.startswith(("/", "~/"))):
            # The value is not repeated, since it may hold a login.
            self.left_out.append(f"a mirror of {tool} was left out: it is no HTTP address and no absolute path. ")
            return ""
        folder = self.folder(tool, text, base)
        return folder and f"file://{quote(os.fsencode(folder))}"

    def folder(self, tool: str, value: object, base: str) -> str:
        """Return the real path of a mirror that is a folder, and note its mounts; otherwise as :meth:`mirror`."""
        if not isinstance(value, str) or not value or not value.isprintable():
            return ""
        path = os.path.realpath(self.home + value[1:] if value.startswith("~/") else os.path.join(base, value))
        binds, why = show_mirror(path, self.home, self.hidden)
        self.binds += binds
        if why:
            self.left_out.append(f"{tool}'s mirror {path} was left out: {why}. ")
        return "" if why else path

    def address(self, value: object) -> str:
        """Return a mirror's address without login and query, and note its host; empty if the value is no address."""
        found = _ADDRESS.fullmatch(value.strip().strip("\"'")) if isinstance(value, str) else None
        if found is None:
            return ""
        try:
            parts = urlsplit(found[1].removeprefix("sparse+") + found[2])
            port = parts.port or (443 if parts.scheme == "https" else 80)
        except ValueError:
            return ""
        self.hosts.append(f"[{parts.hostname}]:{port}" if ":" in (parts.hostname or "") else f"{parts.hostname}:{port}")
        return found[1] + found[2]

    def trust(self, path: object) -> str:
        """Return the path of a file of certificates, and note it; empty for any other file, and for one with a private
        key.
        """
        content = (
            read_plain(path, SETTINGS_BYTES_MAX, follow=True) if isinstance(path, str) and os.path.isabs(path) else None
        )
        if not content or b"BEGIN CERTIFICATE" not in content or b"PRIVATE KEY" in content:
            return ""
        self.certificates.append(os.path.normpath(str(path)))
        return self.certificates[-1]

    def write(self, path: str, lines: Iterable[str], head: str = "") -> None:
        """Add a file, unless it would be empty."""
        if body := "".join(f"{line}\n" for line in lines):
            self.files[path] = head + body


def read_registries(own: Mapping[str, str], hidden: Collection[str] = ()) -> Registries:
    """Read the user's package settings; one that cannot be parsed counts as absent.

    Args:
        own: Variables of the user's shell.
        hidden: Folders that no task may see.
    """
    found = Registries(home=own.get("HOME", "/"), hidden=hidden)
    found.env |= {name: path for name in _CERTIFICATES if (path := found.trust(own.get(name)))}
    for read in (_read_pip, _read_uv, _read_node, _read_cargo, _read_go, _read_maven, _read_gradle, _read_bundler):
        read(found, own)
    return found


def _text(*parts: str) -> str:
    return decode(read_plain(os.path.join(*parts), SETTINGS_BYTES_MAX, follow=True) or b"")


def _pairs(text: str, separator: str = "=") -> dict[str, str]:
    """Read the lines of the form ``key = value`` that are not indented."""
    found = (
        re.fullmatch(rf"([^\s#;].*?)\s*{separator}\s*(.*?)\s*", line) for line in text.splitlines() if len(line) < 4096
    )
    return {one[1].strip("\"'"): one[2].strip("\"'") for one in found if one}


def _config_home(own: Mapping[str, str]) -> str:
    return own.get("XDG_CONFIG_HOME") or f"{own.get('HOME')}/.config"


def _pip_settings(own: Mapping[str, str]) -> dict[str, str]:
    home = own.get("HOME", "/")
    found: dict[str, str] = {}
    places = (
        "/etc/xdg/pip",
        "/etc",
        f"{home}/.pip",
        f"{home}/Library/Application Support/pip",
        f"{_config_home(own)}/pip",
    )
    for path in (*(f"{place}/pip.conf" for place in places), own.get("PIP_CONFIG_FILE", "")):
        parser = configparser.RawConfigParser(strict=False)
        with suppress(configparser.Error):
            parser.read_string(_text(path))
        found |= {
            key.replace("_", "-"): value
            for name in ("global", "install")
            if parser.has_section(name)
            for key, value in parser.items(name)
        }
    return found | {name[4:].lower().replace("_", "-"): value for name, value in own.items() if name.startswith("PIP_")}


def _read_pip(found: Registries, own: Mapping[str, str]) -> None:
    pip = _pip_settings(own)
    values = {
        key: " ".join(filter(None, (found.mirror("pip", one) for one in pip.get(key, "").split())))
        for key in ("index-url", "extra-index-url", "find-links")
    }
    values |= {
        "no-index": "true" * bool(values["find-links"] and pip.get("no-index", "").lower() in _PIP_TRUE),
        "trusted-host": " ".join(one for one in pip.get("trusted-host", "").split() if re.fullmatch(r"[\w.:-]+", one)),
        "cert": found.trust(pip.get("cert")),
    }
    found.write(".config/pip/pip.conf", (f"{key} = {value}" for key, value in values.items() if value), "[global]\n")


def _read_uv(found: Registries, own: Mapping[str, str]) -> None:
    path = own.get("UV_CONFIG_FILE") or f"{_config_home(own)}/uv/uv.toml"
    path = path if _text(path) else "/etc/uv/uv.toml"
    uv, base = parse_toml(_text(path)), os.path.dirname(path)
    listed = [table(one) for one in uv["index"]] if isinstance(uv.get("index"), list) else []
    lines = [
        f"{key} = true"
        for key in _UV_SWITCHES
        if uv.get(key) is True or own.get(f"UV_{key.upper().replace('-', '_')}") in ("1", "true")
    ]
    stated = own["UV_FIND_LINKS"].split(",") if own.get("UV_FIND_LINKS") else uv.get("find-links")
    if links := [url for one in (stated if isinstance(stated, list) else ()) if (url := found.mirror("uv", one, base))]:
        lines.append(f"find-links = {json.dumps(links)}")
        if uv.get("no-index") is True:
            lines.append("no-index = true")
            found.python_index = links[0]

    def add_index(entry: Mapping[str, object], *more: str) -> str:
        if url := found.mirror("uv", entry.get("url"), base):
            lines.extend(("[[index]]", f'url = "{url}"', *['format = "flat"'] * (entry.get("format") == "flat"), *more))
        return url

    for one in listed:
        if not (one.get("default") or one.get("explicit")):
            add_index(one)
    defaults = (
        {"url": own.get("UV_DEFAULT_INDEX")},
        {"url": own.get("UV_INDEX_URL")},
        *(one for one in listed if one.get("default")),
        {"url": uv.get("index-url")},
    )
    found.python_index = next(filter(None, (add_index(one, "default = true") for one in defaults)), found.python_index)
    found.write(".config/uv/uv.toml", lines)


def _read_node(found: Registries, own: Mapping[str, str]) -> None:
    home = own.get("HOME", "/")
    variables = {name[11:].lower(): value for name, value in own.items() if name.lower().startswith("npm_config_")}
    npm = {**_pairs(_text("/etc/npmrc")), **_pairs(_text(variables.get("userconfig") or f"{home}/.npmrc")), **variables}
    mirrors = {
        key: url
        for key, value in npm.items()
        if re.fullmatch(r"(@[\w.-]+:)?registry", key) and (url := found.address(value))
    }
    certificates = found.trust(npm.get("cafile"))
    found.write(".npmrc", (f"{key}={value}" for key, value in {**mirrors, "cafile": certificates}.items() if value))
    if certificates:
        found.env.setdefault("NODE_EXTRA_CA_CERTS", certificates)
    if registry := found.address(own.get("COREPACK_NPM_REGISTRY")) or mirrors.get("registry"):
        found.env["COREPACK_NPM_REGISTRY"] = registry.rstrip("/")
    if classic := found.address(_pairs(_text(home, ".yarnrc"), r"\s").get("registry")):
        found.write(".yarnrc", [f'registry "{classic}"'])
    if berry := found.address(
        own.get("YARN_NPM_REGISTRY_SERVER") or _pairs(_text(home, ".yarnrc.yml"), ":").get("npmRegistryServer")
    ):
        found.write(
            ".yarnrc.yml",
            [
                f'npmRegistryServer: "{berry}"',
                *[f'unsafeHttpWhitelist: ["{urlsplit(berry).hostname}"]'] * berry.startswith("http:"),
            ],
        )
    stated = table(parse_toml(_text(home, ".bunfig.toml")), "install").get("registry")
    if bun := found.address(table(stated).get("url", stated)):
        found.write(".bunfig.toml", ["[install]", f'registry = "{bun}"'])


def _read_cargo(found: Registries, own: Mapping[str, str]) -> None:
    folder = own.get("CARGO_HOME") or f"{own.get('HOME')}/.cargo"
    settings, base = (
        parse_toml(_text(folder, "config.toml") or _text(folder, "config")),
        os.path.dirname(folder.rstrip("/")),
    )
    entries: dict[tuple[str, str], dict[str, str]] = {}
    for kind, key in (("source", "registry"), ("registries", "index")):
        for name, entry in table(settings, kind).items():
            values = {
                one: found.folder("Cargo", table(entry).get(one), base) for one in ("directory", "local-registry")
            }
            values[key] = found.mirror("Cargo", table(entry).get(key))
            entries[kind, name] = {one: value for one, value in values.items() if value}
    # Cargo refuses to start if a source has no place, or is replaced with one that it does not know.
    known = [name for (_, name), values in entries.items() if values]
    for name, entry in table(settings, "source").items():
        if name in (*known, "crates-io") and (other := table(entry).get("replace-with")) in known:
            entries["source", name]["replace-with"] = str(other)
    found.write(
        ".cargo/config.toml",
        (
            f"[{kind}.{json.dumps(name)}]"
            + "".join(f"\n{key} = {json.dumps(value, ensure_ascii=False)}" for key, value in values.items())
            for (kind, name), values in entries.items()
            if values
        ),
    )
    if certificates := found.trust(table(settings, "http").get("cainfo")):
        found.env.setdefault("CARGO_HTTP_CAINFO", certificates)


def _read_go(found: Registries, own: Mapping[str, str]) -> None:
    stored = _text(own.get("GOENV") or f"{_config_home(own)}/go/env") or _text(
        f"{own.get('HOME')}/Library/Application Support/go/env"
    )
    settings = {**_pairs(stored), **own}
    proxies = (
        word if word in ("direct", "off") else found.mirror("Go", word)
        for word in re.split(r"[,|]", settings.get("GOPROXY", ""))
    )
    values = {
        "GOPROXY": ",".join(filter(None, proxies)),
        **{name: value for name in _GO if re.fullmatch(r"[\w.,*/+-]+", value := settings.get(name, ""))},
    }
    found.env |= {name: value for name, value in values.items() if value}


def _read_maven(found: Registries, own: Mapping[str, str]) -> None:
    # Imported late, to keep an idle node small.
    from xml.etree import ElementTree
    from xml.sax.saxutils import escape

    for path in (f"{own.get('HOME')}/.m2/settings.xml", "/etc/maven/settings.xml"):
        with suppress(ElementTree.ParseError):
            for mirror in ElementTree.fromstring(_text(path)).iterfind("{*}mirrors/{*}mirror"):
                name, replaced, url = (
                    (mirror.findtext(f"{{*}}{key}") or "").strip() for key in ("id", "mirrorOf", "url")
                )
                name, replaced, url = escape(name), escape(replaced), url.replace("${user.home}", found.home)
                if mirror.find("{*}blocked") is None and (url := found.mirror("Maven", url)):
                    found.maven_mirrors += (
                        f"<mirror><id>{name}</id><mirrorOf>{replaced}</mirrorOf><url>{url}</url></mirror>"
                    )


def _read_gradle(found: Registries, own: Mapping[str, str]) -> None:
    """Gradle has no setting for a mirror, only init scripts; the first other address in them is taken for the mirror of
    Maven Central.
    """
    folder = own.get("GRADLE_USER_HOME") or f"{own.get('HOME')}/.gradle"
    lines = "\n".join(
        map(_text, (f"{folder}/init.gradle", f"{folder}/init.gradle.kts", *list_folder(f"{folder}/init.d")))
    ).splitlines()
    quoted = (
        url
        for line in lines
        if not line.lstrip().startswith(("//", "/*", "*"))
        for url in re.findall(r"""["'](https?://[^"']+)""", line)
    )
    if mirror := next(
        filter(
            None,
            (
                found.address(url)
                for url in quoted
                if not re.search(r"maven\.(apache\.)?org|gradle\.org|google\.com", url)
            ),
        ),
        "",
    ):
        found.write(".gradle/init.d/mirror.gradle", [f"def mirror = '{mirror}'", _GRADLE_REDIRECT])


def _read_bundler(found: Registries, own: Mapping[str, str]) -> None:
    settings = {**_pairs(_text(f"{own.get('HOME')}/.bundle/config"), r":\s"), **own}
    mirrors = {
        key: url
        for key, value in settings.items()
        if re.fullmatch(r"BUNDLE_MIRROR__[\w:/.-]+", key)
        and not key.endswith("FALLBACK_TIMEOUT")
        and (url := found.mirror("Bundler", value))
    }
    found.write(".bundle/config", (f'{key}: "{url}"' for key, url in mirrors.items()), "---\n")


def java_settings(home: str, proxy_port: int, mirrors: str = "") -> tuple[dict[str, str], dict[str, str]]:
    """Return the files and variables for Maven and Gradle; Java reads neither ``HOME`` nor the proxy variables.

    Args:
        home: The task's home, as it sees it.
        proxy_port: Port of the sandbox's proxy, or 0.
        mirrors: From :attr:`Registries.maven_mirrors`.
    """
    protocols = ("http", "https") if proxy_port else ()
    direct = "localhost|127.0.0.1"
    proxies = "".join(
        f"<proxy><id>{one}</id><protocol>{one}</protocol><host>127.0.0.1</host><port>{proxy_port}</"
        f"port><nonProxyHosts>{direct}</nonProxyHosts></proxy>"
        for one in protocols
    )
    properties = [f"{one}.{key}" for one in protocols for key in ("proxyHost=127.0.0.1", f"proxyPort={proxy_port}")]
    files = {
        ".m2/settings.xml": f"<settings><mirrors>{mirrors}</mirrors><proxies>{proxies}</proxies></settings>\n",
        # A daemon would be ended with the task anyway, and reported as a process that was left running.
        ".gradle/gradle.properties": "".join(
            f"{line}\n" for line in ("org.gradle.daemon=false", *(f"systemProp.{one}" for one in properties))
        ),
    }
    return files, {
        "MAVEN_OPTS": " ".join(f"-D{one}" for one in (f"user.home={home}", *properties)),
        "GRADLE_USER_HOME": f"{home}/.gradle",
    }
