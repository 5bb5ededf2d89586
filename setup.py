"""What pyproject.toml cannot express: the packages in their real folders, and data files in editable installs."""

from setuptools import Distribution, find_packages, setup

FOLDERS = ("api", "benchmarks", "node", "protocol", "simulations")
"""Installed as subpackages of `shoal`. The links to them in shoal/ are not used, because a source ZIP or a checkout
without symbolic links has text files in their place, or nothing."""


class WithEditableData(Distribution):
    """Setuptools' editable build looks for a method `has_data`, and silently skips the data files without one."""

    has_data = Distribution.has_data_files


package_dir = {"shoal": "shoal"} | {f"shoal.{folder}": folder for folder in FOLDERS}
packages = {f"{name}.{inner}" for name, folder in package_dir.items() for inner in find_packages(folder)}

setup(distclass=WithEditableData, package_dir=package_dir, packages=sorted(packages | package_dir.keys()))
