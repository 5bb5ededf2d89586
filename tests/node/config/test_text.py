"""Values as environment files and people write them: each means the same as a clean one, or is rejected."""

import random
from pathlib import Path

import pytest

from shoal.node.config.config import SETTINGS, Config
from shoal.node.config.load import load_config
from shoal.node.config.parse import ConfigError
from shoal.node.config.schema import MANY, Kind
from tests.support.effort import long_except

HOME = {"HOME": "/h"}
KEY = "A6EHv/POEL4dcN0Y50vAmWfk1jCbpQ1fHdyGZBJVMbg="
CLEAN = {
    Kind.SIZE: "64MiB",
    Kind.NAME: "n1", Kind.PLACE: "eu", Kind.TEXT: "Node one", Kind.FLAG: "true", Kind.BIND: "10.0.0.1:1",
    Kind.LISTENER: "127.0.0.1:2", Kind.SEEDS: "a:1,[::1]:2", Kind.HOSTS: "a.example,b.example", Kind.PATH: "/my p",
    Kind.DOMAINS: "a.example,b", Kind.TTL: "5s", Kind.TTLS: "web=5s,db*=1m", Kind.COUNT: "3", Kind.GRACE: "500ms",
    Kind.SERVERS: "10.0.0.2,[::1]:54", Kind.NETWORKS: "10.0.0.0/8,fd00::/8", Kind.PLACES: "dc3,dc2",
    Kind.PROFILE: "wan", Kind.LEVEL: "debug", Kind.TAGS: "k=v", Kind.DURATION: "2h", Kind.PROTOCOL: "1",
    Kind.KEY: KEY, Kind.KEYS: KEY, Kind.TLS_VERSION: "1.3", Kind.HTTP_SERVER: "hypercorn", Kind.SECRET: "shoal-join-a",
}  # fmt: skip
UNQUOTED = [setting for setting in SETTINGS if setting.kind is not Kind.HANDLERS]  # a script's quotes are its own
VARIABLES = {setting.variable: CLEAN[setting.kind] for setting in UNQUOTED}
FORMS = ('"{}"', "'{}'", "{}\r", '"{}"\r', " {} ", "{}\n", "\ufeff{}\xa0")


@pytest.mark.parametrize("form", FORMS)
def test_every_variable_ignores_quotes_and_whitespace(form):
    clean = load_config({}, VARIABLES)
    assert load_config({}, {name: form.format(text) for name, text in VARIABLES.items()}) == clean
    empty = dict.fromkeys([*VARIABLES, "SHOAL_CONFIG", "SHOAL_CONFIG_DIR"], form.format(""))
    assert load_config({}, HOME | empty) == load_config({}, HOME)


def _flag(setting, text):
    return {setting.key: (text,) if setting.kind in MANY else text}


@pytest.mark.parametrize("form", ["{}\r", " {} ", "{}\n"])
def test_every_flag_ignores_whitespace(form):
    flags = {}
    for setting in UNQUOTED:
        flags |= _flag(setting, form.format(CLEAN[setting.kind]))
    assert load_config(flags, {}) == load_config({}, VARIABLES)


@pytest.mark.parametrize("form", ['"{}"', "'{}'", "\u201c{}\u201d", "\u2018{}\u2019"])
def test_quotes_that_are_not_removed_are_an_error_except_in_free_text(form):
    """Otherwise `--data-dir="/x"` in a manifest would start a new member in a directory named `"`."""
    for setting in UNQUOTED:
        text = form.format(CLEAN[setting.kind])
        sources = {setting.flag: (_flag(setting, text), HOME)}
        if not form.isascii():
            sources[setting.variable] = ({}, HOME | {setting.variable: text})
        for name, (flags, environ) in sources.items():
            if setting.kind in (Kind.TEXT, Kind.SECRET):
                assert getattr(load_config(flags, environ), setting.key) == text
            else:
                with pytest.raises(ConfigError, match=f"^{name}: "):
                    load_config(flags, environ)


@pytest.mark.parametrize("path", ["/srv/James'", '/srv/19"', "/srv/\u201cnew\u201d", "/srv/a\xa0b", "./'a'"])
def test_path_may_contain_quotes(path):
    assert load_config({"data_dir": path}, HOME).data_dir == Path(path)
    assert load_config({}, {"SHOAL_DATA_DIR": path}).data_dir == Path(path)


@pytest.mark.parametrize("form", FORMS)
def test_locations_ignore_quotes_and_whitespace(form, tmp_path):
    (tmp_path / "a.toml").write_text("name = 'found'")
    for variable, path in (("SHOAL_CONFIG", tmp_path / "a.toml"), ("SHOAL_CONFIG_DIR", tmp_path)):
        assert load_config({}, HOME | {variable: form.format(path)}).name == "found"
    assert load_config({}, HOME | {"XDG_DATA_HOME": form.format("/x")}).data_dir == Path("/x/shoal")


def test_first_variable_of_a_file_with_a_byte_order_mark_counts():
    assert load_config({}, {"\ufeffSHOAL_DATA_DIR": "/x", **HOME}).data_dir == Path("/x")


@pytest.mark.parametrize("text", ['"a:1","b"', "'a:1', 'b'", '"a:1, b"'])
def test_items_of_a_variable_may_be_quoted(text):
    assert load_config({}, HOME | {"SHOAL_JOIN": text}).join == ("a:1", "b")


@pytest.mark.parametrize("text", ["a:1,b", " a:1 , b, ", "a:1\r\nb\r\n"])
def test_list_is_split_in_every_source(text):
    assert load_config({}, HOME | {"SHOAL_JOIN": text}).join == ("a:1", "b")
    assert load_config({"join": (text,)}, HOME).join == ("a:1", "b")
    assert Config.lan(join=[text], data_dir="d").join == ("a:1", "b")


@pytest.mark.parametrize(
    ("text", "tags"),
    [
        ("role = web , zone= a", {"role": "web", "zone": "a"}),
        ('"role"="web",zone=\'a\'', {"role": "web", "zone": "a"}),
        ('"role=web","zone=a"', {"role": "web", "zone": "a"}),
        ('"role=web,zone=a"\r', {"role": "web", "zone": "a"}),
        ('roles="web,db",dn="cn=a,ou=b"', {"roles": "web,db", "dn": "cn=a,ou=b"}),
        ("a=O'Brien,b=D'Arcy,c=,d= 19\"", {"a": "O'Brien", "b": "D'Arcy", "c": "", "d": '19"'}),
    ],
)
def test_tags_in_a_variable(text, tags):
    assert load_config({}, HOME | {"SHOAL_TAGS": text}).tags == tags


@pytest.mark.parametrize("value", ["web", "web,db", "a b", "http://h/?a=1,b=2", '{"a":1,"b":2}', "rsa AAAA==", ""])
def test_tag_flag_is_trimmed_and_keeps_its_value(value):
    assert load_config({"tags": (f" role = {value} ",)}, HOME).tags == {"role": value}


OPTIONS = ["-Xmx1g -Dmode=fast", "text/html; charset=utf-8"]


@pytest.mark.parametrize("value", [*OPTIONS, '"abc"', "'abc'", '"a","b"', '"open', "cn=a,ou=b", " ", "a "])
def test_tag_flag_keeps_its_value_as_written(value):
    config = load_config({"tags": (f"k={value}",)}, HOME)
    assert (config.tags, config.definitions.warnings) == ({"k": value}, ())


@pytest.mark.parametrize("value", OPTIONS)
def test_tag_in_a_variable_may_contain_equals_signs(value):
    assert load_config({}, HOME | {"SHOAL_TAGS": f"k={value},a=b"}).tags == {"k": value, "a": "b"}


@pytest.mark.parametrize(
    ("flags", "environ", "tags"),
    [
        ({"tags": ("a=1,b=2",)}, {}, {"a": "1,b=2"}),
        ({"tags": ("a,b=2",)}, {}, {"a,b": "2"}),
        ({}, {"SHOAL_TAGS": "a=1 b=2"}, {"a": "1 b=2"}),
    ],
)
def test_tag_that_looks_like_several_gets_a_warning(flags, environ, tags):
    config = load_config(flags, HOME | environ)
    assert (config.tags, len(config.definitions.warnings)) == (tags, 1)


@pytest.mark.parametrize(
    ("text", "count"),
    [
        ('[tags]\nrole = "a"\njoin = "10.0.0.1"', 1),
        ('[[service]]\nname = "a"\n[service.meta]\nprotocol = "http"\njoin = "10.0.0.1"', 1),
        ('tags.join = "early"', 0),
        ('join = ["a"]\n[tags]\njoin = "early"', 0),
    ],
)
def test_setting_below_a_table_of_strings_gets_a_warning(text, count, tmp_path):
    (tmp_path / "a.toml").write_text(text)
    warnings = load_config({"config": str(tmp_path / "a.toml")}, HOME).definitions.warnings
    assert ["join" in warning for warning in warnings] == [True] * count


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('[tags]\njoin = ["a"]', "move it above"),
        ("profile = [1, 2]", "it is a list"),
        ("data_dir = 2024-01-01", ": 2024-01-01 is not"),
        ("service = [1]", "contains a number"),
        ('service = {name = "a", tags = ["a", 1]}', "item 2 is a number"),
        ('service = {name = "a", meta = {v = 2024-01-01}}', 'the value of "v" is a date'),
        ('service = {name = "a", enable_tag_override = "yes"}', "enable_tag_override must be .* not a string"),
        ('service = {name = "a", check = "up"}', "not a string"),
        ('check = {name = "a", http = "http://h", interval = "1s", header = {X = "1"}}', '"X" is a string'),
    ],
)
def test_type_error_says_what_was_found(text, message, tmp_path):
    (tmp_path / "a.toml").write_text(text)
    with pytest.raises(ConfigError, match=message):
        load_config({"config": str(tmp_path / "a.toml")}, HOME)


@pytest.mark.parametrize(
    ("key", "text"),
    [
        *(("data_dir", text) for text in ('"/x', "'/x", '"/x" # state', "/x\ry", "~nosuchuser/x")),
        *(("join", text) for text in ("a;b", '"a', '["a"]')),
        *(("tags", text) for text in ('"a=1', " =1")),
        ("config", "~nosuchuser/x"),
        ("config_dir", "~nosuchuser/x"),
    ],
)
def test_malformed_value_is_rejected_with_its_source(key, text):
    with pytest.raises(ConfigError, match=f"^SHOAL_{key.upper()}: "):
        load_config({}, HOME | {f"SHOAL_{key.upper()}": text})
    with pytest.raises(ConfigError, match=r"^--"):
        load_config({key: (text,) if key in ("join", "tags", "config_dir") else text}, HOME)


def test_ambiguous_value_is_rejected():
    with pytest.raises(ConfigError, match=r"^SHOAL_TAGS.*unmatched quote"):
        load_config({}, HOME | {"SHOAL_TAGS": 'a="1'})
    with pytest.raises(ConfigError, match=r"^SHOAL_DATA_DIR"):
        load_config({}, {"SHOAL_DATA_DIR": "/x # state"})
    assert load_config({}, {"SHOAL_DATA_DIR": '"/x # 2"'}).data_dir == Path("/x # 2")


@pytest.mark.parametrize("key", ["reap_after", "protocol", "name", "service.port"])
@pytest.mark.parametrize("number", ["9" * 400, "9" * 5000, "0x" + "f" * 5000], ids=len)
def test_huge_number_is_rejected(key, number, tmp_path):
    (tmp_path / "a.toml").write_text(f"{key} = {number}")
    with pytest.raises(ConfigError, match="too large"):
        load_config({"config": str(tmp_path / "a.toml")}, HOME)


def test_huge_number_from_a_program_is_rejected():
    with pytest.raises(ConfigError, match="reap_after"):
        Config.lan(reap_after=10**5000)


@pytest.mark.parametrize("form", ["{}b = 1", "[{}b]", "[[{}b]]", "x = {{ {}b = 1 }}"])
@pytest.mark.parametrize("part", ["a.", '"#" . ', "'\"'."])
def test_long_dotted_key_is_rejected_before_it_is_parsed(form, part, tmp_path, monkeypatch):
    monkeypatch.setattr("tomllib.loads", lambda _: pytest.fail("the parser would need gigabytes"))
    (tmp_path / "a.toml").write_text('name = """a""""\n' + form.format(part * 20_000))
    with pytest.raises(ConfigError, match="line 2"):
        load_config({"config": str(tmp_path / "a.toml")}, HOME)


@pytest.mark.parametrize("quote", ["'", '"', "'''", '"""'])
def test_dots_in_strings_and_comments_are_not_keys(quote, tmp_path):
    dots = "a." * 50
    (tmp_path / "a.toml").write_text(f"# {dots}\ndisplay_name = {quote}{dots}{quote} # {dots}")
    assert load_config({"config": str(tmp_path / "a.toml")}, HOME).display_name == dots


PIECES = (
    *CLEAN.values(), *"\"'=,;#~/\\.:[]{}%*- \t\r\n\0é²\u0661\ufeff\udcff\ud800", "~nosuchuser", "9" * 400, "9" * 5000,
    "a." * 300, "x" * 5000, "1e999", "nan", "-1", "[::", "http://", "off",
)  # fmt: skip
LITERALS = (
    "0", "-1", "80", "1.5", "1e308", "1e999", "9" * 19, "9" * 400, "9" * 5000, "true", "[]", "{}", "[[]]", "[{}]",
    '"10s"', '"a"', '["a"]', '"\\u0000"', '"\\ud800"', '"http://["', '"9999999999999999999999h"', "[" * 2000,
    "null", "NaN", "nan", "inf", "0x" + "f" * 5000, "1979-05-27", "07:32:00", "{a = 1}", '{"a": 1}', '{"a": ["b"]}',
)  # fmt: skip
FIELDS = ("name", "id", "port", "tags", "meta", "weights", "address", "tagged_addresses", "check", "checks")
CHECK_FIELDS = (
    "http",
    "tcp",
    "grpc",
    "ttl",
    "interval",
    "timeout",
    "args",
    "header",
    "status",
    "success_before_passing",
)


def _random_text(rng):
    return "".join(rng.choices(PIECES, k=rng.randint(1, 3)))


def _random_file(rng):
    """Return the name and content of a file with one random value, sometimes damaged or in another encoding."""
    value = rng.choice(LITERALS) if rng.random() < 0.7 else f'"{_random_text(rng)}"'
    table = rng.choice(("", "service", "check"))
    if not table:
        name, text = "a.toml", f"{rng.choice(SETTINGS).key} = {value}"
    else:
        valid = {"name": '"a"'} | ({"http": '"http://h/"', "interval": '"1s"'} if table == "check" else {})
        fields = (valid | {rng.choice(FIELDS if table == "service" else CHECK_FIELDS): value}).items()
        name, text = rng.choice((
            ("a.toml", f"[[{table}]]\n" + "\n".join(f"{key} = {one}" for key, one in fields)),
            ("a.json", f'{{"{table}": {{' + ", ".join(f'"{key}": {one}' for key, one in fields) + "}}"),
        ))  # fmt: skip
    if rng.random() < 0.2:
        at = rng.randrange(len(text))
        text = text[:at] + _random_text(rng) + text[at:]
    return name, text.encode(rng.choice(["utf-8"] * 8 + ["utf-8-sig", "utf-16"]), errors="surrogatepass")


@pytest.mark.slow
@pytest.mark.parametrize("seed", long_except(range(40), 0, 1))
def test_no_file_or_value_ends_in_a_traceback(seed, tmp_path):
    """Any flag, variable or file gives a configuration or a ConfigError."""
    rng, loaded = random.Random(seed), []
    for _ in range(200):
        name, content = _random_file(rng)
        (tmp_path / name).write_bytes(content)
        setting, text = rng.choice(SETTINGS), _random_text(rng)
        for flags, environ in (
            ({"config": str(tmp_path / name)}, {}),
            ({setting.key: (text,) if setting.kind in MANY else text}, {}),
            ({}, {rng.choice((setting.variable,) * 6 + ("SHOAL_CONFIG", "SHOAL_CONFIG_DIR")): text.replace("/", "_")}),
        ):
            try:
                load_config(flags, HOME | environ)
                loaded.append(True)
            except ConfigError:
                loaded.append(False)
    assert set(loaded) == {True, False}


@pytest.mark.parametrize(
    ("text", "code"),
    [('name =\xa0"a"', "00A0"), ("\nname = \u201ca\u201d", "201C"), ("acl = true\rbuddy = true", "000D")],
)
def test_toml_error_names_a_character_that_is_hard_to_see(text, code, tmp_path):
    (tmp_path / "a.toml").write_bytes(text.encode())
    with pytest.raises(ConfigError, match=code):
        load_config({"config": str(tmp_path / "a.toml")}, HOME)
