CREATE TABLE public.berth_state (
    identity text NOT NULL COLLATE pg_catalog."C",
    epoch bigint NOT NULL,
    version bigint NOT NULL,
    value text
);
INSERT INTO public.berth_state VALUES ('berth-table-id', 0, 6921999597987818, '{}');
INSERT INTO public.berth_state VALUES ('node/unacknowledged-inbox', 200705, 10, 'j{"jobs":[],"receipts":["188417-089c356207f5cf77481b"],"floor":0}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('node/acknowledged', 196609, 5, 'j{"jobs":[{"t":"196609-e186942a590811eedf1b","name":"append","at":1799491177446,"to":"node/acknowledged-inbox","stamp":1799491167511,"sent":true,"tries":3,"error":"StateError: the database has failed to write: new row for relation \"berth_state\" violates check constraint \"interrupt\""}],"receipts":[],"floor":0}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('threads/unacknowledged-inbox', 245761, 13, 'j{"jobs":[],"receipts":["237569-3ad5c6cbcec173091495"],"floor":0}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('go/unacknowledged', 126978, 10, 'j{"jobs":[{"t":"126978-62A5HBWEJX2VNYD7","name":"append","at":1799491167278,"args":"message","to":"go/unacknowledged-inbox","stamp":1799491167278}],"receipts":[],"floor":0}
v1:{"lines":["message"],"attempt":0}');
INSERT INTO public.berth_state VALUES ('go/jobs', 106496, 51, 'j{"jobs":[{"t":"106496-X4BL4WOUZ3CLEEXZ","name":"order","id":"hard job","at":1799491173587,"args":{"line":"hard job","to":"","at":1799491099548},"tries":3,"error":"the line is too hard"},{"t":"106496-LNYG6WC7ILOFTIWO","name":"order","id":"distant job","at":4102444800000,"args":{"line":"distant job","to":"","at":4102444800000}},{"t":"106496-PQPZD3IQJVB6KBU7","name":"order","id":"waiting job","at":1799491232053,"args":{"line":"waiting job","to":"jobs-inbox","at":1799491232053}}],"receipts":[],"floor":0}
v1:{"lines":["thé🍵"],"attempt":0}');
INSERT INTO public.berth_state VALUES ('go/acknowledged', 135170, 46, 'j{"jobs":[{"t":"135170-BQ2FL2UGHAKXYVLZ","name":"append","at":1799491172198,"tries":1,"error":"write go/acknowledged-inbox: nothing was written: pq: new row for relation \"berth_state\" violates check constraint \"interrupt\" (23514)","to":"go/acknowledged-inbox","stamp":1799491167291,"sent":true}],"receipts":[],"floor":0}
v1:{"lines":["message"],"attempt":0}');
INSERT INTO public.berth_state VALUES ('node/unacknowledged', 188417, 2, 'j{"jobs":[{"t":"188417-089c356207f5cf77481b","name":"append","at":1799491167478,"args":"message","to":"node/unacknowledged-inbox","stamp":1799491167478}],"receipts":[],"floor":0}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('go/pending', 118785, 40, 'j{"jobs":[{"t":"118785-26SSFKOPCK3O45JY","name":"append","at":1799491174032,"args":"hard message","tries":3,"error":"the line is too hard","to":"go/pending-inbox","stamp":1799491167252},{"t":"118785-5GMF6S3PEBO7GW4T","name":"append","at":1799491174032,"args":"next message","to":"go/pending-inbox","stamp":1799491167257}],"receipts":[],"floor":0}
v1:{"lines":["hard message","next message"],"attempt":0}');
INSERT INTO public.berth_state VALUES ('go/acknowledged-inbox', 147457, 20, 'j{"jobs":[],"receipts":["135170-BQ2FL2UGHAKXYVLZ"],"floor":0}
v1:{"lines":["message"],"attempt":0}');
INSERT INTO public.berth_state VALUES ('go/settled-inbox', 159745, 47, 'j{"jobs":[],"receipts":[],"floor":1799491167320}
v1:{"lines":["message"],"attempt":0}');
INSERT INTO public.berth_state VALUES ('go/pending-inbox', 126977, 39, NULL);
INSERT INTO public.berth_state VALUES ('go/settled', 147458, 48, 'v1:{"lines":["message"],"attempt":0}');
INSERT INTO public.berth_state VALUES ('threads/acknowledged', 245762, 5, 'j{"jobs":[{"t":"245762-49a6d02a6906e9626401","name":"append","at":1799491177884,"to":"threads/acknowledged-inbox","stamp":1799491167730,"sent":true,"tries":3,"error":"StateError: the database has failed to write: new row for relation \"berth_state\" violates check constraint \"interrupt\"\nDETAIL:  Failing row contains (threads/acknowledged-inbox, 258049, 2, j{\"jobs\":[]"}],"receipts":[],"floor":0}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('node/acknowledged-inbox', 208897, 1, 'j{"jobs":[],"receipts":["196609-e186942a590811eedf1b"],"floor":0}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('node/settled-inbox', 221185, 2, 'j{"jobs":[],"receipts":[],"floor":1799491167582}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('go/unacknowledged-inbox', 135169, 49, 'j{"jobs":[],"receipts":["126978-62A5HBWEJX2VNYD7"],"floor":0}
v1:{"lines":["message"],"attempt":0}');
INSERT INTO public.berth_state VALUES ('node/pending-inbox', 184321, 0, NULL);
INSERT INTO public.berth_state VALUES ('node/settled', 208898, 3, 'v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('threads/unacknowledged', 237569, 2, 'j{"jobs":[{"t":"237569-3ad5c6cbcec173091495","name":"append","at":1799491167699,"to":"threads/unacknowledged-inbox","stamp":1799491167699,"args":"message"}],"receipts":[],"floor":0}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('node/jobs', 159746, 11, 'j{"jobs":[{"t":"159746-3eb55bc23afa6f3f1b71","name":"order","id":"hard job","at":1799491180187,"args":{"line":"hard job","to":"","at":1799491099548},"tries":4,"error":"Error: the line is too hard\n    at checkLine (file:///tmp/TestFreeze294083655/015/ledger.js:29:50)\n    at Object.order (file:///tmp/TestFreeze294083655/015/ledger.js:38:7)\n    at #callHandler (file://"},{"t":"159746-bebcee6deb31c7e51f9b","name":"order","id":"distant job","at":4102444800000,"args":{"line":"distant job","to":"","at":4102444800000}},{"t":"159746-407d8a6334f88177fd53","name":"order","id":"waiting job","at":1799491232053,"args":{"line":"waiting job","to":"jobs-inbox","at":1799491232053}}],"receipts":[],"floor":0}
v1:{"lines":["thé🍵"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('threads/acknowledged-inbox', 258049, 1, 'j{"jobs":[],"receipts":["245762-49a6d02a6906e9626401"],"floor":0}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('threads/pending-inbox', 233473, 4, NULL);
INSERT INTO public.berth_state VALUES ('threads/settled-inbox', 270337, 2, 'j{"jobs":[],"receipts":[],"floor":1799491167795}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('threads/settled', 258050, 3, 'v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('threads/pending', 221186, 6, 'j{"jobs":[{"t":"221186-9cd31386293b369fea99","name":"append","at":1799491181037,"to":"threads/pending-inbox","stamp":1799491167620,"args":"hard message","tries":4,"error":"RuntimeError: the line is too hard"},{"t":"221186-1e3655470c85b1713356","name":"append","at":1799491181037,"to":"threads/pending-inbox","stamp":1799491167642,"args":"next message"}],"receipts":[],"floor":0}
v1:{"lines":["hard message","next message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('asyncio/settled', 282625, 3, 'v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('asyncio/pending-inbox', 315393, 4, NULL);
INSERT INTO public.berth_state VALUES ('asyncio/pending', 307201, 6, 'j{"jobs":[{"t":"307201-a01bfd436b8f54be97bc","name":"append","at":1799491181477,"to":"asyncio/pending-inbox","stamp":1799491168043,"args":"hard message","tries":4,"error":"RuntimeError: the line is too hard"},{"t":"307201-c36aef3069d2ac28b8a1","name":"append","at":1799491181477,"to":"asyncio/pending-inbox","stamp":1799491168067,"args":"next message"}],"receipts":[],"floor":0}
v1:{"lines":["hard message","next message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('asyncio/unacknowledged-inbox', 327681, 15, 'j{"jobs":[],"receipts":["319489-8e1da45909f805cd4fd8"],"floor":0}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('asyncio/jobs', 294914, 10, 'j{"jobs":[{"t":"294914-18ea45169c346018562a","name":"order","id":"hard job","at":1799491181779,"args":{"line":"hard job","to":"","at":1799491099548},"tries":4,"error":"RuntimeError: the line is too hard"},{"t":"294914-00fd5efc04d58ed6289c","name":"order","id":"distant job","at":4102444800000,"args":{"line":"distant job","to":"","at":4102444800000}},{"t":"294914-d483ad5af323ea809e99","name":"order","id":"waiting job","at":1799491232053,"args":{"line":"waiting job","to":"jobs-inbox","at":1799491232053}}],"receipts":[],"floor":0}
v1:{"lines":["thé🍵"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('node/pending', 176129, 6, 'j{"jobs":[{"t":"176129-279bcf1d5135bc31e6cd","name":"append","at":1799491179499,"args":"hard message","to":"node/pending-inbox","stamp":1799491167403,"tries":4,"error":"Error: the line is too hard\n    at checkLine (file:///tmp/TestFreeze294083655/015/ledger.js:29:50)\n    at Object.append (file:///tmp/TestFreeze294083655/015/ledger.js:47:7)\n    at file:///tmp/TestFree"},{"t":"176129-5306df6be1a3f4d145ad","name":"append","at":1799491179499,"args":"next message","to":"node/pending-inbox","stamp":1799491167420}],"receipts":[],"floor":0}
v1:{"lines":["hard message","next message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('threads/jobs', 274433, 11, 'j{"jobs":[{"t":"274433-f35b09f8ea7b01c722a6","name":"order","id":"hard job","at":1799491180260,"args":{"line":"hard job","to":"","at":1799491099548},"tries":4,"error":"RuntimeError: the line is too hard"},{"t":"274433-0b9a2d06eaea57de2d5f","name":"order","id":"distant job","at":4102444800000,"args":{"line":"distant job","to":"","at":4102444800000}},{"t":"274433-75cc6f1eb804c7c3ee7f","name":"order","id":"waiting job","at":1799491232053,"args":{"line":"waiting job","to":"jobs-inbox","at":1799491232053}}],"receipts":[],"floor":0}
v1:{"lines":["thé🍵"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('asyncio/acknowledged-inbox', 339969, 1, 'j{"jobs":[],"receipts":["331777-7e02388479e2eee7d423"],"floor":0}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('asyncio/unacknowledged', 319489, 3, 'j{"jobs":[{"t":"319489-8e1da45909f805cd4fd8","name":"append","at":1799491168101,"to":"asyncio/unacknowledged-inbox","stamp":1799491168101,"args":"message"}],"receipts":[],"floor":0}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('asyncio/acknowledged', 331777, 6, 'j{"jobs":[{"t":"331777-7e02388479e2eee7d423","name":"append","at":1799491181736,"to":"asyncio/acknowledged-inbox","stamp":1799491168146,"sent":true,"tries":4,"error":"StateError: the database has failed to write: new row for relation \"berth_state\" violates check constraint \"interrupt\"\nDETAIL:  Failing row contains (asyncio/acknowledged-inbox, 339969, 2, j{\"jobs\":[]"}],"receipts":[],"floor":0}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('asyncio/settled-inbox', 294913, 2, 'j{"jobs":[],"receipts":[],"floor":1799491167900}
v1:{"lines":["message"],"steps":[],"attempt":0}');
ALTER TABLE ONLY public.berth_state
    ADD CONSTRAINT berth_state_pkey PRIMARY KEY (identity);
