import { render } from "preact";
import { takeToken } from "./api/http";
import { App } from "./App";

takeToken();
addEventListener("hashchange", () => location.hash.startsWith("#token=") && location.reload());
render(<App />, document.getElementById("app")!);
