"""Turns a frozen application into the helper of its embedded servers. It shares its globals with the script."""


def _trivet_helper() -> None:
    import sys  # noqa: PLC0415

    flag = vars(sys)["trivet_helper_flag"] = "--trivet-embedded-helper"
    if sys.argv[1:2] == [flag]:
        from trivet_deploy.testing.in_process.embedded.process.main import main  # noqa: PLC0415

        del sys.argv[1]
        main()


if __name__ == "__main__":
    _trivet_helper()
