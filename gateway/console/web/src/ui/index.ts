export * from "./basics";
export * from "./Code";
export * from "./Dialog";
export * from "./states";
export * from "./Table";
export * from "./controls";
