if __name__ == "protocol":  # imported from a checkout by its deprecated top-level name
    from shoal.old_packages import share_submodules

    share_submodules(__name__)
