import "./ui/tokens.css";
import "./ui/ui.css";
import { render } from "preact";
import { App } from "./shell/App";

render(<App />, document.getElementById("app")!);
