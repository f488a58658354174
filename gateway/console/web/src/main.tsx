import "./ui/tokens.css";
import "./ui/ui.css";
import { render } from "preact";
import { Access } from "./access/Access";
import { App } from "./shell/App";

render(
  <Access>
    <App />
  </Access>,
  document.getElementById("app")!,
);
