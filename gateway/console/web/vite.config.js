import { defineConfig } from "vite";

export default defineConfig({
  base: "./",
  build: {
    outDir: "../assets",
    emptyOutDir: true,
    license: { fileName: "licences.txt" },
    modulePreload: false,
    // The content security policy forbids data: addresses.
    assetsInlineLimit: 0,
    rolldownOptions: { output: { entryFileNames: "console.js", assetFileNames: "console[extname]" } },
  },
});
