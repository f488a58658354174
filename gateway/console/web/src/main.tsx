import "./ui/tokens.css";
import "./ui/ui.css";
import { render } from "preact";
import { Access } from "./access/Access";
import { keepFocus } from "./lib/focus";
import { App } from "./shell/App";

keepFocus();
render(
  <Access>
    <App />
  </Access>,
  document.getElementById("app")!,
);
