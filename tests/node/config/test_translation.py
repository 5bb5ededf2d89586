"""What `shoal config import` does with long lists, and with a field that has no effect."""

import pytest

from shoal.node.config import translation
from shoal.node.config.importer import import_files
from shoal.node.config.load import load_config
from shoal.node.config.serf import SerfTranslation


@pytest.mark.parametrize(
    ("key", "items"),
    [("event_handlers", [f"./run {number}" for number in range(300)]), ("retry_join", ["127.0.0.1:1"] * 300)],
)
def test_import_validates_each_item_of_a_list_a_few_times(monkeypatch, key, items):
    read_value, validated = translation.read_value, []

    def record(setting, value, where):
        validated.extend(value if isinstance(value, list) else ())
        return read_value(setting, value, where)

    monkeypatch.setattr(translation, "read_value", record)
    settings = SerfTranslation({"bind": "127.0.0.1", key: items}).settings
    assert settings["join" if key == "retry_join" else key] == list(dict.fromkeys(items))
    assert len(validated) <= 2 * len(items)


@pytest.mark.parametrize("value", ["true", "false"])
def test_enable_tag_override_is_reported(tmp_path, value):
    (file := tmp_path / "web.hcl").write_text(f'service {{ name = "web"\n enable_tag_override = {value} }}')
    warnings = load_config({"config_dir": (str(tmp_path),)}, {}).definitions.warnings
    for lines in (warnings, import_files([file])[0].notes):
        assert sum('"enable_tag_override" has no effect' in line for line in lines) == (value == "true")
