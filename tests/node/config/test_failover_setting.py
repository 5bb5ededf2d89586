"""An empty `failover_datacenters` keeps its meaning, and gets a warning that says how to turn failover off."""

from shoal.node.config.load import load


def load_file(tmp_path, line):
    path = tmp_path / "shoal.toml"
    path.write_text(f'datacenter = "east"\n{line}\n')
    return load({"config": path}, {}).config


def test_the_warning_about_an_empty_list_has_a_line_that_works(tmp_path):
    config = load_file(tmp_path, "failover_datacenters = []")
    assert config.failover_datacenters == ()
    (warning,) = config.definitions.warnings
    config = load_file(tmp_path, warning.rpartition(": ")[2])
    assert (config.failover_datacenters, config.definitions.warnings) == (("east",), ())


def test_an_empty_flag_gets_the_flag_to_use():
    (warning,) = load({"failover_datacenters": ("",)}, {}).config.definitions.warnings
    assert warning.endswith("--failover-datacenters=dc1")


def test_the_default_gets_no_warning(tmp_path):
    assert not load_file(tmp_path, "").definitions.warnings
